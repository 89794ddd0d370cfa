#!/usr/bin/env bash
# Compares a node's answers with those of other implementations of DynamoDB's API: scripts/check/differential.sh [--seed N] [--seconds N]
#
# Random requests go to a node, Dynoxide, dynalite and moto, for 60 seconds unless --seconds says otherwise. The first run also installs these three
# into target/differential, which takes some minutes. Exits with 1 if an answer differs for a reason that is not in scripts/check/differential/explained.py.
# --peer 'NAME=COMMAND' adds another implementation, with {port} in its command.
# STATOR=PROGRAM uses a program that is built already. Needs python3 with the module venv, and npm.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
peers=$PWD/target/differential
scripts/measure/install-emulators.sh
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
exec python3 scripts/check/differential/run.py --stator "$STATOR" \
  --peer "dynoxide=$peers/dynoxide/bin/dynoxide --host 127.0.0.1 --port {port}" \
  --peer "dynalite=node $peers/dynalite/node_modules/.bin/dynalite --host 127.0.0.1 --port {port} --createTableMs 0 --deleteTableMs 0 --updateTableMs 0" \
  --peer "moto=$peers/moto/bin/moto_server -H 127.0.0.1 -p {port}" "$@"
