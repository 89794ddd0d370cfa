#!/usr/bin/env bash
# Measures servers for tests: scripts/compare-local.sh [--rounds N] [--tables N]
#
# Prints the start, the idle memory and the time of one test's table for `stator local`, Dynoxide, dynalite and moto, and the same time on one node and
# on three. Then compares the CPU time to create many tables with that for a tenth of them. The first run installs the other servers below target/.
# STATOR=PROGRAM uses a release build that exists already. Needs Linux, python3 with the module venv, and npm.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python moto 'moto[server]==5.2.7' boto3==1.45.6
install_js peers dynalite@4.0.0
dynoxide=$PWD/target/differential/dynoxide
if [ ! -e "$dynoxide/bin/dynoxide" ]; then
  cargo install --quiet --locked --root "$dynoxide" --no-default-features --features native-sqlite,http-server,cli dynoxide-rs@3.2.0
fi
if [ -z "${STATOR-}" ]; then
  cargo build --release
  STATOR=$PWD/target/release/stator
fi
exec "$SDKS/moto/bin/python" scripts/check/sdks/compare_local.py "$STATOR" \
  --peer "Dynoxide=$dynoxide/bin/dynoxide --host 127.0.0.1 --port {port}" \
  --peer "dynalite=node $SDKS/peers/node_modules/.bin/dynalite --host 127.0.0.1 --port {port} --createTableMs 0 --deleteTableMs 0 --updateTableMs 0" \
  --peer "moto=$SDKS/moto/bin/moto_server -H 127.0.0.1 -p {port}" "$@"
