#!/usr/bin/env bash
# Compares Stator with etcd and with bare parts of itself, and writes docs/development/benchmarks.md with its plots:
#   scripts/compare.sh [--quick] [--all] [--puts] [--seconds N] [--warmup N] [--rounds N] [put|callers|get|get-eventual|latency|embedded|one-writer|growth|cost|query|followed|building|log]...
# This takes about half an hour. --all adds the rows growth, building and log. --quick tries everything in minutes, and writes its page under target/.
# --puts runs the rows about the cost of puts. The output ends with a table of all results and their targets. Let nothing else run on the machine meanwhile.
# If etcd is installed (Debian: apt-get install etcd-server), the script starts it with a new directory and free ports.
#
# Measures Stator as the SDKs use it, beside etcd, PostgreSQL and an older build, and prints a table of results and targets:
#   [STATOR=PROGRAM] scripts/compare.sh --sdks [--old PROGRAM] [--quick] [--rounds N] [--seconds N] [ROW]...
# `scripts/compare.sh --sdks --help` lists the rows. The name `shop` runs queries, scans, batches and the other rows of a shop's orders on one load.
#
# Measures transactions on three nodes, as ratios of PutItem and beside etcd and PostgreSQL, with their targets:
#   [STATOR=PROGRAM] scripts/compare.sh --transactions [--short] [--quick] [--rounds N] [--seconds N]
# This takes about eight minutes, and about three with --short.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
if [[ ${1-} == --sdks ]]; then PYTHONPATH=$(dirname "$0") exec python3 -m measure "${@:2}"; fi
if [[ ${1-} == --transactions ]]; then exec "$0" --sdks transactions transfer "${@:2}"; fi
cd "$(dirname "$0")/.."
cargo build --target-dir target --release
exec cargo run --manifest-path benches/bars/Cargo.toml --target-dir target --release --features peers -- --compare "$@"
