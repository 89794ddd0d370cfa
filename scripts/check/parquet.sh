#!/usr/bin/env bash
# Exchanges Parquet with DuckDB, pyarrow, pandas, Polars and PySpark, on three nodes: scripts/check/parquet.sh [Orders] [IrregularItems] [Loads]
#
# It also runs the examples of docs/guide/analytics.md. The first run installs the tools into target/sdks.
# STATOR=PROGRAM uses a program that is built already. Needs Java 17, and Python 3.11 or newer with the module venv.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python parquet duckdb==2.0.1 pandas==3.1.2 polars==2.2.0 pyarrow==27.0.0 pyspark==4.3.0
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
export STATOR PYTHONPATH=scripts AWS_EC2_METADATA_DISABLED=true
export PYSPARK_PYTHON=$SDKS/parquet/bin/python SPARK_LOCAL_IP=127.0.0.1 SPARK_LOCAL_HOSTNAME=localhost
exec "$PYSPARK_PYTHON" -B scripts/check/parquet_test.py "$@"
