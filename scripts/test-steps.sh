# shellcheck shell=bash disable=SC2034,SC2154 # scripts/test shares its variables with this file.
# Functions that run and time the steps of scripts/test, and summarize its results.

failed_checks=()
declare -A background=()

# Prints the seconds since the script started, and the machine's CPU time in seconds. The latter includes the servers
# that tests start, which the shell's own count would miss.
read_clocks() {
  awk -v seconds=$SECONDS '$1 == "cpu" { printf "%d %.2f\n", seconds, ($2 + $3 + $4 + $7 + $8) / 100 }' /proc/stat
}

# print_elapsed NAME CLOCKS: prints the duration and the CPU time since read_clocks printed CLOCKS.
print_elapsed() {
  awk -v name="$1" '{ printf "%5d s  %5d s of CPU  %s\n", $3 - $1, $4 - $2, name }' <<<"$2 $(read_clocks)"
}

# phase NAME COMMAND...: runs the command and records its duration.
phase() {
  local started
  started=$(read_clocks)
  say "$1"
  "${@:2}"
  print_elapsed "$1" "$started" | tee -a "$work/times"
}

# check NAME COMMAND...: works like phase, but lets the run continue after a failure.
check() { phase "$1" note_failure "$@"; }
note_failure() { "${@:2}" || { failed_checks+=("$1"); say "FAILED: $1"; }; }

# start_in_background NAME COMMAND...: runs the command at a low priority. It has its own process group, which ends with the script.
start_in_background() {
  set -m
  (renice 10 $BASHPID >/dev/null || true; "${@:2}") </dev/null >"$work/$1.log" 2>&1 &
  set +m
  background[$1]=$!
  trap 'kill -- "${background[@]/#/-}" 2>/dev/null || true' EXIT
}

# wait_for_background NAME: prints the command's output when it has ended, and returns its status.
wait_for_background() {
  local status=0
  wait "${background[$1]}" || status=$?
  unset "background[$1]"
  cat "$work/$1.log"
  return $status
}

report_times() {
  say "the slowest tests, which share the cores with others"
  sed -n 's/^test \(.*\) \.\.\. .*<\([0-9]*\)\.[0-9]*s>$/\2 \1/p' "$log" | sort -rn | awk 'NR <= 30 { printf "%5d s  %s\n", $1, $2 }'
  say "test binaries that took more than a second"
  awk 'sub(/^test binary: /, "") && $1 > 1' "$log"
  say "phases"
  cat "$work/times"
  printf '%5d s  total\n' "$SECONDS"
}

# Repeats the last lines of each failed test's output, without backtraces, because CI systems often show only the end of a log.
report_failures() {
  awk 'function flush() { for (i = count > 8 ? count - 8 : 0; i < count; i++) print lines[i]; count = 0; is_failure = 0 }
       /^---- .* stdout ----$/ { flush(); print "FAILED: " $2; is_failure = 1; next }
       /^failures:$/ { flush() }
       /^[Ss]tack backtrace:$/ { in_backtrace = 1; next }
       /^[^ ]/ { in_backtrace = 0 }
       is_failure && !in_backtrace && NF && !/^note: / { lines[count++] = "  " substr($0, 1, 400) }' "$log"
}

# Sums the results of all test binaries. Fails on a failed check or test, an unexpected skip, or a selection without tests.
report() {
  local passed failed ignored skipped unwanted
  read -r passed failed ignored < <(awk '/^test result: / { p += $4; f += $6; i += $8 } END { print p+0, f+0, i+0 }' "$log")
  { sed -n 's/^test \(.*\) \.\.\. ignored.*/\1: ignored/p' "$log"; sort -u "$OUTBOX_TEST_SKIPS"; } >"$work/all-skipped"
  skipped=$(wc -l <"$work/all-skipped")
  passed=$((passed - (skipped - ignored)))
  unwanted=$(sed 's/: .*//' "$work/all-skipped" | { grep -vxFf <(sed 's/ *#.*//; /^$/d' tests/allowed-skips.txt) || true; })
  say "result"
  report_failures
  sed 's/^/SKIPPED: /' "$work/all-skipped"
  [ -z "$unwanted" ] || printf 'skipped, but not in tests/allowed-skips.txt:\n%s\n' "$unwanted"
  # Some suites have no Rust tests.
  [ ! -s "$log" ] || printf '%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
  ((${#failed_checks[@]} == 0)) || die "failed: ${failed_checks[*]}"
  [[ ($passed != 0 || ! -s $log) && $failed = 0 && -z $unwanted ]]
}
