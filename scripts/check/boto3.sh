#!/usr/bin/env bash
# Tests a node with boto3, DynamoDB's SDK for Python: scripts/check/boto3.sh
#
# Installs boto3 into target/boto3 the first time, starts a node on a free port with its data in a temporary directory, and runs
# scripts/check/boto3_test.py and scripts/check/sdks/tls_test.py. STATOR=PROGRAM uses a program that is built already. Needs python3 with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# This version also contains the service models that the shapes of requests are generated from.
version=1.45.6
python=$PWD/target/boto3/$version/bin/python
if ! "$python" -c 'import boto3' 2>/dev/null; then
  python3 -m venv --clear "target/boto3/$version"
  "$python" -m pip install --quiet --disable-pip-version-check "boto3==$version"
fi
"$python" scripts/check/shapes.py --check
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --bin stator
  STATOR=$PWD/target/debug/stator
fi
"$python" scripts/check/sdks/tls_test.py "$STATOR"
exec "$python" scripts/check/boto3_test.py "$STATOR"
