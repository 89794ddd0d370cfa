#!/usr/bin/env bash
# Shows that boto3 meets each fault of `stator local`: scripts/check/faults.sh
#
# The first run installs boto3 into target/sdks. STATOR=PROGRAM uses a program that is built already. Needs python3 with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python boto3 boto3==1.45.6
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
export STATOR PYTHONPATH=packaging/python AWS_EC2_METADATA_DISABLED=true
exec "$SDKS/boto3/bin/python" -B scripts/check/sdks/faults_test.py "$@"
