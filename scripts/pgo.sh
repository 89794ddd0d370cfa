#!/usr/bin/env bash
# Builds the fastest program, target/pgo/stator: the Cargo profile `dist` with profile-guided optimization.
#   scripts/pgo.sh
# It builds twice, with a training run on a local cluster in between, and ignores RUSTFLAGS. It needs `rustup component add llvm-tools`.
set -euo pipefail
if (($#)); then exec sed -n '2,/^set/s/^# //p' "$0"; fi
cd "$(dirname "$0")/.."
# The training run uses the default settings.
unset "${!STATOR_@}"

host=$(rustc --print host-tuple)
profdata=$(rustc --print sysroot)/lib/rustlib/$host/bin/llvm-profdata
if [[ ! -x $profdata ]]; then
  echo "llvm-profdata is missing: run \`rustup component add llvm-tools\`" >&2
  exit 1
fi

work=$(mktemp -d)
cluster=
stop_cluster() {
  local pid=$cluster
  cluster=
  [[ -z $pid ]] || { kill "$pid" 2>/dev/null && wait "$pid"; }
}
trap 'stop_cluster || true; rm -r "$work"' EXIT

# `--target` keeps the flag away from build scripts. Both builds use one Cargo profile, because the profile data names functions by a hash of it.
build() { CARGO_ENCODED_RUSTFLAGS=$1 cargo build --profile dist --target "$host" --target-dir target/pgo/build; }
program=$PWD/target/pgo/build/$host/dist/stator
profile_data=$PWD/target/pgo/stator.profdata

fail() {
  cat "$work/log" >&2
  echo "$1" >&2
  exit 1
}
run() { "$program" "$@" >>"$work/log" 2>&1 || fail "\`stator $*\` failed"; }
bench() { run bench --seconds 3 --warmup 0 "$@"; }

start_cluster() {
  touch "$work/log"
  "$program" cluster --dir "$work/data" --base-port 0 >>"$work/log" 2>&1 &
  cluster=$!
  for _ in {1..600}; do
    STATOR_ENDPOINTS=$(sed -n 's/^export STATOR_ENDPOINTS=//p' "$work/log")
    if [[ $STATOR_ENDPOINTS ]]; then
      export STATOR_ENDPOINTS
      return
    fi
    kill -0 "$cluster" 2>/dev/null || break
    sleep 0.1
  done
  fail "the cluster did not start"
}

# Code that this does not run is optimized for size, so it covers each protocol, and the common requests.
train() {
  for _ in 1 2 3; do bench --workload put; done
  for workload in get get-eventual a f churn; do bench --no-load --workload "$workload"; done
  bench --workload e --records 20000
  bench --no-load --workload put --clients 1
  bench --no-load --workload a --grpc-only
  bench --target dynamodb --table http --records 5000 --workload a
  run table create streamed --key pk:S --stream NEW_AND_OLD_IMAGES --wait
  bench --table streamed --records 20000 --workload put
}

build -Cprofile-generate
export LLVM_PROFILE_FILE=$work/%m.profraw
start_cluster
train
# A process writes its profile data when it exits.
stop_cluster || fail "the cluster did not stop cleanly"
"$profdata" merge --output "$profile_data" "$work"/*.profraw
build "-Cprofile-use=$profile_data"
cp -f "$program" target/pgo/stator
echo "built target/pgo/stator"
