#!/usr/bin/env bash
# A healthy cluster under full load, with splits and restarts, raises no alarm about background work: scripts/check/alarms.sh [--seconds N]
#
# The table has a global index, a vector index, a trigger, expiry and recovery. Prints the longest stall of each kind of work.
#   --seconds N    keep the load for this long between two faults [default: 40]
# STATOR=PROGRAM uses a program that is built already. Needs python3 with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python rolling boto3==1.45.6
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --bin stator
  STATOR=$PWD/target/debug/stator
fi
AWS_EC2_METADATA_DISABLED=true STATOR_TRIGGER_HOSTS=loopback exec "$SDKS/rolling/bin/python" scripts/check/alarms.py "$STATOR" "$@"
