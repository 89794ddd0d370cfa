#!/usr/bin/env bash
# Compares the public Rust interfaces with those of released versions: scripts/release/compat.sh [COMMIT...]
#
# Checks each commit in tests/released, unless commits are given. From 0.1.3 on, it compares every library crate except the internal ones, which Cargo.toml pins with `=`.
# Of those, it compares stator-embed, and the modules that stator-server re-exports. For older versions, it compares stator-model, stator-proto, stator-client and stator-db. Hidden items do not count.
# Installs cargo-semver-checks below target/tools the first time. Ends with 0 if programs written for the released versions still compile.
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

# The tool does not follow a re-export into another crate. So it also checks the internal crates, where only the files count that stator-server re-exports.
only_internal_failures() {
  local exported='/server/(base/src/(clock|config|dir|metrics|telemetry|text)|data/src/local_faults|protocols/src/admin)[./]'
  [[ $1 == stator-server-* ]] && awk -v exported="$exported" '/^--- / { is_failure = $2 == "failure"; lints += is_failure }
    is_failure && /^  [^ ]/ && $0 ~ exported { others++ }
    END { exit !(lints && !others) }' "$log" && echo "accepted: stator-server re-exports none of these"
}

# For the same reason, it would miss the items that stator-db re-exports from stator-embed, and that older versions define themselves.
# So it gets a copy of the checkout, in which stator-db compiles the sources of stator-embed.
merged=$PWD/target/semver-merged
rm -rf "$merged"
mkdir -p "$merged"
git ls-files -z --cached --others --exclude-standard | tar --create --null --ignore-failed-read --files-from - | tar --extract --directory "$merged"
awk '$0 == "path = \"src/lib.rs\"" { $0 = "path = \"embed/src/lib.rs\"" }
  { print }
  $0 == "[dependencies]" { for (n = split("stator-files stator-model futures tokio tracing", names); n; n--) print names[n] ".workspace = true" }' \
  Cargo.toml >"$merged/Cargo.toml"

# Prints the crates whose interface a commit has promised. Its own Cargo.toml decides, so a later pin exempts no crate.
promised() {
  local manifest
  manifest=$(git show "$1:Cargo.toml") || return
  echo stator-db
  if grep -q '^stator-embed = ' <<<"$manifest"; then echo stator-embed; fi
  if grep -q '^version = "0\.1\.[012]"$' <<<"$manifest"; then
    echo stator-model stator-proto stator-client
  else
    sed -n 's/^\(stator-[a-z-]*\) = { path = .*version = "[0-9].*/\1/p' <<<"$manifest"
    echo stator-server-{base,data,protocols}
  fi
}

failed=0
for commit in "${@#tests/released/}"; do
  packages=$(promised "$commit")
  for package in $packages; do
    root=$PWD
    if [[ $package == stator-db ]]; then root=$merged; fi
    CARGO_TERM_COLOR=never "$tools/bin/cargo-semver-checks" semver-checks --manifest-path "$root/Cargo.toml" \
      --package "$package" --baseline-rev "$commit" --release-type minor 2>&1 |
      tee "$log" || only_known_failures || only_internal_failures "$package" || failed=1
  done
done
exit $failed
