#!/usr/bin/env bash
# Runs the commands of docs/operations/security.md as they are written, on three hosts in network namespaces: scripts/three-hosts.sh
#
# Nothing leaves the namespaces. STATOR=PROGRAM uses a program that is built already. Needs unshare, ip, openssl 3 and python3 with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/.."
if [[ ${1-} != --inside ]]; then
  # shellcheck source=scripts/sdks/install.sh
  source scripts/sdks/install.sh
  install_python awscli awscli==1.46.3
  if [ -z "${STATOR-}" ]; then
    cargo build --bin stator
    STATOR=$PWD/target/debug/stator
  fi
  work=$(mktemp -d)
  trap 'rm -r "$work"' EXIT
  ln -s "$STATOR" "$work/stator"
  # All processes end with the first one of their namespace.
  env -i PATH="$work:$SDKS/awscli/bin:$PATH" HOME="$work" AWS_EC2_METADATA_DISABLED=true \
    timeout 300 unshare --net --pid --mount-proc --kill-child --map-root-user scripts/three-hosts.sh --inside
  exit
fi

page=$PWD/docs/operations/security.md
cd "$HOME"
# Prints a block of commands, by its heading and its number below that.
block() {
  awk -v heading="$1" -v number="$2" '$0 == heading { found = 1 } found && /^```/ { fences++; next } fences == 2 * number - 1' "$page"
}
wait_for() {
  for _ in $(seq 300); do
    if grep -qx ready "$1"; then return; fi
    sleep 0.2
  done
  cat "$1"
  return 1
}

ip link set lo up
ip link add network type bridge
ip address add 10.0.0.9/24 dev network
ip link set network up
hosts='## Set up three hosts'
eval "$(block "$hosts" 1)"
for n in 1 2 3; do
  ip link add "to$n" type veth peer name "of$n"
  ip link set "to$n" master network up
  serve=$(block "$hosts" 2 | sed "s/--listen 10.0.0.1/--listen 10.0.0.$n/")
  # Each host has an empty /etc and /var/lib of its own.
  unshare --net --mount bash -ec "
    ip link set lo up && touch host$n
    until ip link set of$n up 2>/dev/null; do sleep 0.1; done
    ip address add 10.0.0.$n/24 dev of$n
    mount -t tmpfs host /var/lib && mount -t tmpfs host /etc
    mkdir /etc/stator && cp -r certs/10.0.0.$n /etc/stator/certs
    exec $serve" >"node$n.log" 2>&1 &
  until [ -e "host$n" ]; do sleep 0.1; done
  ip link set "of$n" netns $!
done
for n in 1 2 3; do wait_for "node$n.log"; done
(
  eval "$(block "$hosts" 3)"
  eval "$(block "$hosts" 4)" | tee scan.json
)
grep -q Acme scan.json
if stator table list --endpoints 10.0.0.1:7400; then exit 1; fi

echo '== with the certificates of OpenSSL'
mkdir pki
cd pki
openssl req -x509 -newkey rsa:2048 -noenc -days 1 -out ca.crt -keyout ca.key -subj /CN=authority 2>/dev/null
eval "$(block '### Use your own PKI' 1)" 2>/dev/null
stator serve --certs-dir . --data-dir data >node.log 2>&1 &
wait_for node.log
stator key create app --role read --save app.credentials --certs-dir .
stator table list --certs-dir . --key-file app.credentials
echo '== all commands have worked'
