#!/usr/bin/env bash
# Compares the public Rust interfaces with those of released versions: scripts/release/compat.sh [COMMIT...]
#
# Checks stator-model, stator-proto, stator-client and stator-db against each commit in tests/released, unless commits are given. Installs cargo-semver-checks
# below target/tools the first time. Ends with 0 if programs written for the released versions still compile.
set -euo pipefail
if [[ ${1-} == --help ]]; then exec sed -n '2,/^set/s/^# \{0,1\}//p' "$0"; fi
cd "$(dirname "$0")/../.."
tools=$PWD/target/tools
if ! [ -x "$tools/bin/cargo-semver-checks" ]; then
  # The tool runs only for seconds, so an optimized build would take more time than it saves.
  CARGO_PROFILE_RELEASE_LTO=off CARGO_PROFILE_RELEASE_CODEGEN_UNITS=16 CARGO_PROFILE_RELEASE_OPT_LEVEL=0 \
    cargo install cargo-semver-checks --version 0.51.0 --locked --root "$tools"
fi
if (($# == 0)); then set -- tests/released/*; fi
log=$tools/compat.log
# Otherwise the tool compiles the dependencies again for each package and version.
export CARGO_BUILD_BUILD_DIR=$PWD/target/semver-build

# Two messages between nodes have a list or a string in 0.1.2, so they cannot be `Copy` as in older versions. The tool cannot exempt single types.
only_known_failures() {
  awk '/^--- / { is_failure = $2 == "failure"; lints += is_failure }
    is_failure && /^  [^ ]/ { if (/^  type (TellComparisonRequest|DescribeMembersRequest) no longer derives Copy,/) known++; else others++ }
    END { exit !(lints == 1 && known && !others) }' "$log" && echo "accepted: only nodes use this message"
}

failed=0
for commit in "${@#tests/released/}"; do
  for package in stator-model stator-proto stator-client stator-db; do
    CARGO_TERM_COLOR=never "$tools/bin/cargo-semver-checks" semver-checks --package $package --baseline-rev "$commit" --release-type minor 2>&1 |
      tee "$log" || only_known_failures || failed=1
  done
done
exit $failed
