# shellcheck shell=bash
# Functions that build a relay for every Linux with a supported glibc. Other scripts source this file.

# The oldest glibc that the binary runs on, which is that of RHEL 8.
readonly glibc_version=2.28

# install_gcc DIRECTORY MACHINE VERSION: installs a compiler for an architecture, such as x86_64.
# conda-forge's GCC uses only the headers and libraries of its own sysroot, and none of this machine's.
install_gcc() {
  [ ! -e "$1/complete" ] || return 0
  local platform=linux-${2/x86_64/64}
  rm -rf "$1"
  micromamba create -q -y -p "$1" --override-channels -c conda-forge "sysroot_$platform=$glibc_version" "gxx_impl_$platform=$3"
  # This file would add the toolchain's directory to the binary's library search path.
  rm "$1"/lib/gcc/*/*/specs
  touch "$1/complete"
}

# build_with_gcc DIRECTORY MACHINE [CARGO_ARGUMENT]...: builds the relay with its default features, and its own OpenSSL.
# The sysroot has no zlib, so that is linked statically. pkg-config must not find this machine's libraries.
build_with_gcc() {
  local prefix=$1/bin/$2-conda-linux-gnu
  CC=$prefix-gcc CXX=$prefix-g++ LIBZ_SYS_STATIC=1 PKG_CONFIG_LIBDIR=/nonexistent PKG_CONFIG_PATH='' \
    cargo build --locked -p outbox-relay --features kafka-bundled-openssl --config "target.$2-unknown-linux-gnu.linker='$prefix-gcc'" "${@:3}"
}

# check_portability BINARY: fails if the binary needs anything that a system with the oldest supported glibc may lack.
check_portability() {
  local headers unexpected
  headers=$(LC_ALL=C readelf --wide --dynamic --version-info "$1")
  # RHEL 8 has the libgcc of GCC 8.
  unexpected=$(awk -v glibc_minor="${glibc_version#2.}" '
    $2 == "(NEEDED)" && $NF !~ /^\[(lib(c|m|dl|pthread|rt|util|gcc_s)|ld-linux-.*)\.so\./ { print "the library", $NF }
    $2 ~ /^\(R(UN)?PATH\)$/ { print "the search path", $NF }
    $2 == "Name:" {
      split($3, part, /[_.]/)
      if (!($3 ~ /^GLIBC_2\./ && part[3] <= glibc_minor || $3 ~ /^GCC_/ && part[2] <= 8)) print "symbols of version", $3
    }' <<<"$headers" | sort -u)
  [ -z "$unexpected" ] ||
    die "$1 may not run with glibc $glibc_version, because it needs ${unexpected//$'\n'/, }. Check RUSTFLAGS, CFLAGS, LDFLAGS and new C dependencies."
}
