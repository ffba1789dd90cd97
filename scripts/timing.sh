# shellcheck shell=bash
# Functions that measure how long a step takes, and how busy the machine is meanwhile. Other scripts source this file.

# Prints the seconds since the script started, and the machine's CPU time in seconds. The latter includes the servers
# that tests start, which the shell's own count would miss.
read_clocks() {
  awk -v seconds=$SECONDS '$1 == "cpu" { printf "%d %.2f\n", seconds, ($2 + $3 + $4 + $7 + $8) / 100 }' /proc/stat
}

# print_elapsed NAME CLOCKS: prints the duration and the CPU time since read_clocks printed CLOCKS.
print_elapsed() {
  awk -v name="$1" '{ printf "%5d s  %5d s of CPU  %s\n", $3 - $1, $4 - $2, name }' <<<"$2 $(read_clocks)"
}
