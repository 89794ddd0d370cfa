#!/bin/sh
# Runs the benchmarks: scripts/measure/run.sh ROW... Without arguments it lists the rows, and --help lists the options.
PYTHONPATH=$(dirname "$0")/.. exec python3 -m measure "$@"
