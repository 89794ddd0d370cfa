#!/usr/bin/env bash
# Moves a cluster from a released version to the checked-out one, node by node and under load, and some nodes back: scripts/upgrade.sh [COMMIT]
#
# Builds the released version in a worktree below target/, which takes some minutes the first time; COMMIT is 497485c unless given.
# Checks every acknowledged write, and that no node reports an error. Needs ports 7600 to 7620.
# STATOR_RELEASED=PROGRAM uses a program that is built already.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/.."
commit=${1:-497485c}
if [ -z "${STATOR_RELEASED-}" ]; then
  tree=$PWD/target/released/$commit
  [ -e "$tree" ] || git worktree add --detach "$tree" "$commit"
  (cd "$tree" && cargo build --target-dir "$tree/target")
  export STATOR_RELEASED=$tree/target/debug/stator
fi
exec cargo test --workspace --test main -- --ignored --nocapture released::upgrade
