# shellcheck shell=bash
# Functions that measure how long a step takes, and how idle the machine is meanwhile. Other scripts source this file.

# Prints the seconds since the script started, the idle ticks of all cores, and their total ticks.
read_clocks() {
  awk -v seconds=$SECONDS '$1 == "cpu" { printf "%d %.0f %.0f\n", seconds, $5 + $6, $2 + $3 + $4 + $5 + $6 + $7 + $8 + $9 }' /proc/stat
}

# print_elapsed NAME CLOCKS: prints the duration and the idle share since read_clocks printed CLOCKS.
print_elapsed() {
  awk -v name="$1" '{ printf "%5d s  %3d%% idle  %s\n", $4 - $1, ($6 > $3 ? 100 * ($5 - $2) / ($6 - $3) : 0), name }' <<<"$2 $(read_clocks)"
}
