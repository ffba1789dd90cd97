# shellcheck shell=bash disable=SC2154 # scripts/test sets `tools` and `work`.
# Functions that compare this checkout with the last release. scripts/test sources this file. See tests/released/README.md.

readonly released=df1cebfa
readonly semver_checks_version=0.51.0
readonly api_breaks=tests/released/breaks/api.txt examples_patch=tests/released/breaks/examples.patch

require_released_commit() { git cat-file -e "$released^{commit}" || die "commit $released is missing: run git fetch --unshallow"; }

# Builds the last release once, unless OUTBOX_TEST_PREVIOUS_BIN names a binary.
install_previous_release() {
  [ -z "${OUTBOX_TEST_PREVIOUS_BIN:-}" ] || return 0
  local home=$tools/outbox-$released
  export OUTBOX_TEST_PREVIOUS_BIN=$home/bin/outbox
  [ ! -x "$OUTBOX_TEST_PREVIOUS_BIN" ] || return 0
  require_released_commit
  mkdir -p "$home/source"
  git archive "$released" | tar -x -C "$home/source"
  # In a shared target directory, Cargo would overwrite the current binary.
  SOURCE_COMMIT=$released cargo install --locked --debug --no-default-features --root "$home" \
    --path "$home/source/crates/outbox-relay" --target-dir "$home/source/target"
  rm -rf "$home/source"
}

# require_upgrade_step LABEL TEXT: fails unless TEXT has the comment "upgrade step: NAME", the rest of TEXT mentions the last word of
# each such NAME, and an upgrade step in the changelog's newest section has `NAME`.
require_upgrade_step() {
  local steps names name
  steps=$(awk '/^## / { section++ } /^###? / { heading = $0 } section == 1 && heading == "### Upgrade steps"' CHANGELOG.md)
  names=$(grep -oP 'upgrade step: \K\S+' <<<"$2") || die "$1 names no upgrade step: add the comment \"upgrade step: NAME\""
  while read -r name; do
    [[ $steps == *"\`$name\`"* ]] || die "$1 has no upgrade step: describe \`$name\` under \"Upgrade steps\" in the newest section of CHANGELOG.md"
    grep -qwF -- "${name##*:}" <(grep -oP '^.*?(?=upgrade step: |$)' <<<"$2") || die "$1 does not concern $name: name the item that has changed"
  done <<<"$names"
}

# api_findings CRATE FEATURES: prints each break that cargo-semver-checks finds, without its file and line.
api_findings() {
  local status=0
  # One build directory for all crates avoids compiling their shared dependencies repeatedly.
  # Without a release type, a new minor version before 1.0 would excuse every break.
  CARGO_BUILD_BUILD_DIR=$PWD/target/api-build CARGO_PROFILE_DEV_DEBUG=false "$tools/semver-checks/bin/cargo-semver-checks" semver-checks \
    --baseline-rev "$released" --release-type minor --color never -p "$1" --only-explicit-features --features "$2" >"$work/api.log" || status=$?
  cat "$work/api.log" >&2
  awk -v crate="$1" '
    /^--- / { is_failure = $2 == "failure"; lint = $3; in_list = 0 }
    in_list && NF { sub(/^ +/, ""); gsub(/,?( previously)?( in| at)?( file)? [^ ]+\.rs:[0-9]+/, ""); print crate, lint, $0; found = 1 }
    /^Failed in:/ { in_list = is_failure }
    END { exit !found }' "$work/api.log" || [ $status = 0 ] || die "cannot compare the API of $1: see the error above"
}

# Fails unless the breaks of the crates that keep their whole API are exactly the listed ones.
check_public_api() {
  local home=$tools/semver-checks drivers=postgres,sqlite,tokio-postgres,rusqlite entry
  while read -r entry || [ -n "$entry" ]; do require_upgrade_step "\"$entry\" in $api_breaks" "$entry"; done <"$api_breaks"
  require_released_commit
  if [ "$("$home/bin/cargo-semver-checks" --version 2>/dev/null)" != "cargo-semver-checks $semver_checks_version" ]; then
    cargo install cargo-semver-checks --version "$semver_checks_version" --locked --debug --root "$home"
  fi
  {
    api_findings outbox-schema "$drivers,opentelemetry,mysql"
    api_findings processed-events "$drivers,mysql"
    api_findings outbox-worker "$drivers"
    api_findings outbox-testing postgres,sqlite
  } >"$work/api-findings"
  diff -U0 --label listed --label found <(sed 's/ # upgrade step: .*//' "$api_breaks" | sort -u) <(sort -u "$work/api-findings") ||
    die "the API's breaks differ from $api_breaks: undo or list each line with a +, and delete each line with a -"
}

# extract_examples DIRECTORY: creates a Git repository with the last release's Rust examples, which depend on the current crates.
extract_examples() {
  local shop=$1/examples/rust-drivers/shop
  rm -rf "$1" && mkdir "$1"
  # With the commit's times, Cargo would reuse the result for a file that an earlier run has patched.
  git archive "$released" Cargo.toml examples crates/outbox-relay/examples ':!examples/jobs/tests' | tar -x --touch -C "$1"
  sed -i -e 's|^members = .*|members = ["examples/custom-sink", "examples/jobs", "examples/orders", "examples/rust-drivers/shop"]|' \
    -e '/^default-members/d; s|version = "[^"]*", path = "crates/|path = "../../../crates/|' "$1/Cargo.toml"
  sed -i 's|"../../crates/|"../../../../../crates/|; /^outbox-tests/d; /^warnings = "deny"/d' "$1"/examples/*/Cargo.toml
  sed -i '/^\[workspace\]/d' "$1/examples/custom-sink/Cargo.toml"
  cp tests/released/examples.toml "$shop/Cargo.toml"
  ln -s ../../writers/rust "$shop/tests"
  ln -s ../../../crates/outbox-relay/examples "$shop/examples"
  cp Cargo.lock "$1"
  git -C "$1" init --quiet
  git -C "$1" add -- . ':!*Cargo.lock'
}

compile_examples() {
  cargo check --manifest-path "$1/Cargo.toml" --workspace --all-targets &&
    cargo check --manifest-path "$1/examples/rust-drivers/Cargo.toml" --lib --bins
}

# Fails unless the last release's examples compile with the patch, and need each file of it.
check_previous_examples() {
  local examples=$work/examples file
  local apply=(git -C "$examples" apply --allow-empty "$PWD/$examples_patch")
  require_released_commit
  extract_examples "$examples"
  "${apply[@]}" || die "$examples_patch does not apply to the examples of $released: write it again"
  for file in $(git -C "$examples" diff --name-only); do
    require_upgrade_step "$file in $examples_patch" "$(git -C "$examples" diff -- "$file")"
  done
  compile_examples "$examples" ||
    die "the examples of $released do not compile: undo the break, or correct them in $examples and save its \`git diff\` as $examples_patch"
  for file in $(git -C "$examples" diff --name-only); do
    "${apply[@]}" --include "$file" --reverse
    if compile_examples "$examples" 2>/dev/null; then die "the examples compile without the change to $file: remove it from $examples_patch"; fi
    "${apply[@]}" --include "$file"
  done
}
