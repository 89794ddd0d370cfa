#!/usr/bin/env bash
# Uses tables and indexes without waiting, with the SDKs for Python and JavaScript: scripts/check/no-waiting.sh
#
# The tests run on `stator local`, on one node and on three. The first run installs the SDKs into target/sdks.
# STATOR=PROGRAM uses a program that is built already. Needs python3 with the module venv, and npm.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python boto3 boto3==1.45.6
install_js no-waiting @aws-sdk/client-dynamodb@3.1189.0
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
export NODE_PATH=$SDKS/no-waiting/node_modules NODE_NO_WARNINGS=1
python3 scripts/check/sdks/servers.py "$STATOR" "$SDKS/boto3/bin/python" scripts/check/sdks/no_waiting_test.py
python3 scripts/check/sdks/servers.py "$STATOR" node --test-reporter=spec scripts/check/sdks/no_waiting_test.js
