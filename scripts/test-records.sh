# shellcheck shell=bash disable=SC2154 # scripts/test shares its variables with this file.
# The records of passed suites, which let scripts/test skip a suite whose inputs have not changed.

# These variables change what is tested, so a run with one of them neither reuses nor records a result.
overrides=$(compgen -e | grep -E '^(OUTBOX_|PYTEST_|CARGO_PROFILE_|RUSTFLAGS$|UPDATE_EXPECT$)' || true)
readonly overrides system_path=$PATH
declare -A records=()
reused=()

# record_of SUITE: prints the path of the file that records a pass with the suite's current inputs and tools.
record_of() {
  local digest
  describe_suite "$1"
  digest=$({ print_inputs "$1"; print_tool_versions; } | sha256sum)
  echo "$tools/passed/$1-${digest%% *}"
}

# print_inputs SUITE: prints the names, modes and contents of the suite's inputs, including uncommitted ones.
print_inputs() {
  local tests=("${binaries[@]/#/tests/tests/}")
  [[ " ${client_suites[*]} " != *" $1 "* ]] || tests=(clients/tests)
  {
    git ls-files -z --cached --others --exclude-standard -- . "${irrelevant[@]/#/:!}"
    git grep --untracked -ohE 'docs/[a-z0-9/-]+\.md' -- tests/src "${tests[@]}" | tr '\n' '\0' || true
  } | LC_ALL=C sort -zu |
    tar -c --null --files-from - --ignore-failed-read --warning=no-failed-read --mtime=@0 --owner=0 --group=0 --numeric-owner --mode=go=
}

# Covers the machine's own programs. The inputs pin the versions of those that the tests fetch.
print_tool_versions() {
  local PATH=$system_path package program
  for package in "${packages[@]}"; do locate_package "$package"; done | xargs -d '\n' stat -L --format '%n %s %Y'
  for program in 'rustc -V' 'python3 -V' 'node -v' 'java --version' 'go version'; do $program 2>/dev/null || true; done
}

# Moves the suites that need not run from `suites` to `reused`.
select_suites() {
  [ -z "$overrides${filter[*]}" ] || return 0
  local suite selected=()
  for suite in "${suites[@]}"; do
    [[ $suite == @(smoke|basics) ]] || records[$suite]=$(record_of "$suite")
    if $reuses_results && [ -e "${records[$suite]:-}" ]; then
      reused+=("$suite")
    else
      selected+=("$suite")
      rm -f "${records[$suite]:-}"
    fi
  done
  suites=("${selected[@]}")
}

# Records each suite whose inputs have not changed during the run. Call this only after the whole run has passed.
record_passes() {
  local suite
  for suite in "${!records[@]}"; do
    if [ "${records[$suite]}" = "$(record_of "$suite")" ]; then install -D -m 644 /dev/null "${records[$suite]}"; fi
  done
}
