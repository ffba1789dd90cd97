# shellcheck shell=bash disable=SC2154 # scripts/test sets `log`, and scripts/test-tools.sh sets `tools`.
# The two builds of the tests. All clones share their directories, so the dependencies are compiled once per machine.

# use_build smoke | full: selects the build for `test_cargo` and `run_tests`.
use_build() {
  build_directory=$tools/builds/$1
  case $1 in
    smoke) build_options=(--profile dev -p outbox-relay -p outbox-tests --no-default-features --features outbox-relay/scripted-sink) ;;
    # With the same packages and features in every command, each crate is compiled once. Clippy and rustdoc check it meanwhile.
    full)
      build_options=(--profile test --workspace --config "build.rustc-workspace-wrapper='scripts/rustc-with-lints'"
        --features "outbox-relay/scripted-sink,outbox-schema/opentelemetry,outbox-tests/integrations${OUTBOX_TEST_LONG:+,outbox-tests/kafka-tls}")
      ;;
  esac
  remove_other_clones_code "$build_directory"
  export OUTBOX_BIN=${OUTBOX_BIN:-$build_directory/debug/outbox}
  export OUTBOX_RUST_WORKER_BIN=${OUTBOX_RUST_WORKER_BIN:-$build_directory/debug/scenario-worker}
}

# remove_other_clones_code DIRECTORY: Cargo compares only modification times, so it would take another clone's newer build for current.
remove_other_clones_code() {
  local clone
  # The inode and its birth time identify a clone that has replaced another one at the same path.
  clone=$(stat --format '%n %i %w' "$PWD")
  [ "$clone" != "$(cat "$1.clone" 2>/dev/null)" ] || return 0
  mkdir -p "${1%/*}"
  rm -f "$1.clone"
  CARGO_BUILD_BUILD_DIR=$1 cargo clean --quiet --workspace --target-dir "$1"
  printf '%s\n' "$clone" >"$1.clone"
}

# test_cargo COMMAND [ARGUMENT]...
test_cargo() {
  # librdkafka's makefiles ignore Cargo's profile. Compile it like the rest, without optimization.
  local -x GNUMAKEFLAGS='--eval=%.o:CPPFLAGS+=-O0'
  # With full RELRO, unoptimized code makes its calls through a large table, which each process must fill at startup.
  local -x RUSTFLAGS="-C relro-level=partial ${RUSTFLAGS:-}"
  CARGO_BUILD_BUILD_DIR=$build_directory cargo "$1" --target-dir "$build_directory" "${build_options[@]}" "${@:2}"
}

# run_tests [CARGO_OPTION]... [-- TEST_OPTION...]
run_tests() {
  test_cargo test --config "target.'cfg(unix)'.runner='scripts/run-test-binary'" --no-fail-fast "$@" 2>&1 | tee -a "$log"
}
