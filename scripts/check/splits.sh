#!/usr/bin/env bash
# Splits a table and doubles its cluster while a boto3 program uses it: scripts/check/splits.sh [OPTIONS]
#
# No request may fail. The stream, the global index and restores must match the writes, and the leaders must spread.
#   --partitions N    grow from one partition to this many [default: 64]
#   --nodes N         grow from three nodes to this many [default: 6]
#   --keys N          write this many keys [default: 2000]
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
AWS_EC2_METADATA_DISABLED=true exec "$SDKS/rolling/bin/python" scripts/check/splits.py "$STATOR" "$@"
