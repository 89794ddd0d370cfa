#!/usr/bin/env bash
# Tests a node with other DynamoDB clients: scripts/check/sdks.sh [--only cli|js|electrodb|rust|pynamodb]
#
# They are the AWS CLI, the SDKs for JavaScript and Rust, and the object mappers ElectroDB and PynamoDB (scripts/check/boto3.sh tests boto3). The first
# run installs them into target/sdks. Each uses a node of its own that verifies signatures.
# STATOR=PROGRAM uses a program that is built already, AWS=PROGRAM an installed AWS CLI 2. Needs python3 with the module venv, npm, cargo, and
# micromamba for the AWS CLI.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
clients="cli js electrodb rust pynamodb"
if [[ ${1-} == --only && $# == 2 && " $clients " == *" $2 "* ]]; then
  clients=$2
elif (($#)); then
  echo "usage: scripts/check/sdks.sh [--only cli|js|electrodb|rust|pynamodb]" >&2
  exit 2
fi
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
sdks=$PWD/target/sdks
failed=()

# Runs a client's program beside a node.
run() {
  printf '== %s\n' "$client"
  python3 scripts/check/sdks/with_node.py "$STATOR" "$@" || failed+=("$client")
}

# Runs a program with npm packages.
run_js() {
  local program=$1 folder=$sdks/$client
  shift
  if [ "$(cat "$folder/installed" 2>/dev/null)" != "$*" ]; then
    npm install --silent --no-audit --no-fund --prefix "$folder" "$@"
    echo "$*" >"$folder/installed"
  fi
  run env NODE_PATH="$folder/node_modules" node --test-reporter=spec "$program"
}

for client in $clients; do
  case $client in
    cli)
      version=2.36.47
      if [ -z "${AWS-}" ]; then
        AWS=$sdks/awscli-$version/bin/aws
        [ -e "$AWS" ] || micromamba create --yes --quiet --prefix "${AWS%/bin/aws}" --channel conda-forge "awscli=$version"
      fi
      run python3 scripts/check/sdks/cli_test.py "$AWS"
      ;;
    js)
      run_js scripts/check/sdks/js_test.js @aws-sdk/{client-dynamodb@3.1189.0,lib-dynamodb@3.1186.0,client-dynamodb-streams@3.1141.0}
      ;;
    electrodb)
      run_js scripts/check/sdks/electrodb_test.js electrodb@3.9.3 @aws-sdk/client-dynamodb@3.1189.0
      ;;
    rust)
      run cargo test --locked --manifest-path scripts/check/sdks/rust/Cargo.toml --target-dir "$sdks/rust"
      ;;
    pynamodb)
      version=6.1.0
      python=$sdks/pynamodb-$version/bin/python
      if ! "$python" -c 'import pynamodb' 2>/dev/null; then
        python3 -m venv --clear "$sdks/pynamodb-$version"
        "$python" -m pip install --quiet --disable-pip-version-check "pynamodb==$version" botocore==1.45.6
      fi
      run "$python" scripts/check/sdks/pynamodb_test.py
      ;;
  esac
done
if ((${#failed[@]})); then
  printf '== failed: %s\n' "${failed[*]}"
  exit 1
fi
