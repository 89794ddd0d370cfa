#!/usr/bin/env bash
# Saturates one of three nodes with queries, first of one key and then of many: scripts/check/load-splits.sh
#
# The hot key must be reported, and cause no split. The many keys must cause a split by load. This takes about a minute.
# The nodes share one core, and the load gets the others. So two otherwise idle cores are enough.
# STATOR=PROGRAM uses a release build that exists already. Needs Linux, and python3 with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python rolling boto3==1.45.6
if [ -z "${STATOR-}" ]; then
  cargo build --release --bin stator
  STATOR=$PWD/target/release/stator
fi
AWS_EC2_METADATA_DISABLED=true exec "$SDKS/rolling/bin/python" scripts/check/load_splits.py "$STATOR"
