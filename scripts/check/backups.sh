#!/usr/bin/env bash
# Tests backups with real clients and a real S3 server: scripts/check/backups.sh
#
# boto3, the AWS CLI and OpenTofu use three nodes whose store is a bucket of `rclone serve s3`, all on loopback. Then all nodes are lost under load,
# and a new cluster is restored. The first run installs these programs into target/sdks. STATOR=PROGRAM uses a program that is built already,
# AWS=PROGRAM an installed AWS CLI 2. Needs python3 with the module venv, and micromamba.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
# shellcheck source=scripts/check/sdks/install.sh
source scripts/check/sdks/install.sh
install_python backups-boto3 boto3==1.45.6
tools=$SDKS/backups
packages=(rclone opentofu terraform-provider-aws)
[ -n "${AWS-}" ] || packages+=(awscli)
AWS=${AWS-$tools/bin/aws}
[[ -e $tools/bin/tofu && -e $AWS ]] || micromamba create --yes --quiet --prefix "$tools" --channel conda-forge "${packages[@]}"
if [ -z "${STATOR-}" ]; then
  cargo build --profile test --workspace --bin stator
  STATOR=$PWD/target/debug/stator
fi
PYTHONPATH=scripts exec "$SDKS/backups-boto3/bin/python" scripts/check/sdks/backups_test.py "$(realpath "$STATOR")" "$AWS" "$tools"
