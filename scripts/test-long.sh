# shellcheck shell=bash disable=SC2034,SC2154 # scripts/test shares its variables with this file.
# The checks that CI leaves out, because they are slow or random. scripts/test sources this file.

readonly arm_gcc_version=14.3.0
# For Kafka's OAuth and Kerberos, the drivers, the feature sqlite-unbundled and the release files.
readonly long_packages=(cmake libsasl2-{dev,modules-gssapi-mit} krb5-{kdc,admin-server,user} libpq-dev libclang-dev buildah debootstrap)

# run_random_tests MODEL_CASES
run_random_tests() {
  local -x OUTBOX_TEST_SEED=${OUTBOX_TEST_SEED:-$SRANDOM} OUTBOX_TEST_CASES=${OUTBOX_TEST_CASES:-$1}
  local store_tests=("${filter[@]}")
  ((${#filter[@]})) || store_tests=(model:: the_fast_path_agrees_with_full_validation)
  check "random tests with OUTBOX_TEST_SEED=$OUTBOX_TEST_SEED" run_tests --test random -- "${filter[@]}"
  ((${#filter[@]})) || check "$OUTBOX_TEST_CASES schedules of a source's readers" run_tests --lib -- no_schedule_loses
  check "$OUTBOX_TEST_CASES model cases from that seed on" run_tests --test store -- "${store_tests[@]}"
}

run_previous_release() {
  phase "build of the previous release" install_previous_release
  check "tests with the previous release" run_tests --test previous_release
  phase "examples of the previous release" check_previous_examples
}

run_long_checks() {
  run_random_tests 1500
  run_previous_release
  phase "MySQL $mysql_version" install_mysql
  check "sources on MySQL" run_on_mysql
  phase "public API" check_public_api
  phase "Helm chart" scripts/check-chart
  phase "other database drivers" scripts/check-drivers
  phase "custom sink from a Git URL" check_custom_sink
  check "type check for macOS" scripts/check-macos
  phase "packages" check_packages
}

# Repeats the tests of a source, which otherwise use MariaDB.
run_on_mysql() {
  local -x OUTBOX_TEST_MYSQL_BIN=$tools/mysql/bin
  run_tests --test sources -- --skip postgres:: && run_tests --test random -- sources:: --skip sources::postgres:: &&
    scripts/check-clients -k 'mysql or source'
}

# Builds the release files, installs them, publishes them to local registries, and repeats the Kafka TLS test with the packaged binary.
check_packages() {
  rm -rf "$work/dist" "$work/package"
  REPOSITORY_URL=https://github.localhost/Example/outbox scripts/release --public "$work/dist"
  scripts/check-packages "$work/dist"
  scripts/check-publishing "$work/dist"
  dpkg-deb --extract "$work/dist/"*.deb "$work/package"
  OUTBOX_BIN=$work/package/usr/bin/outbox test_cargo test --test brokers sinks::kafka_scram | tee "$work/packaged.log"
  grep -q '^test result: ok. 1 passed' "$work/packaged.log"
}

# Builds the example of a custom sink outside the checkout, from the last commit's Git URL, and repeats its tests.
check_custom_sink() {
  local app target=$PWD/target/custom-sink
  app=$(mktemp -d)
  git archive HEAD:examples/custom-sink | tar -x -C "$app"
  cp rust-toolchain.toml "$app"
  sed -i "s|path = \"../../crates/outbox-relay\"|git = \"file://$PWD\"|" "$app/Cargo.toml"
  (cd "$app" && CARGO_PROFILE_DEV_DEBUG=false cargo build --target-dir "$target")
  rm -rf "$app"
  OUTBOX_CUSTOM_SINK_BIN=$target/debug/outbox run_tests --test brokers sinks::custom::
}

# Cross-builds the relay, and points OUTBOX_BIN at a script that runs it under QEMU with the oldest supported glibc.
build_for_arm() {
  local home=$PWD/target/arm target=aarch64-unknown-linux-gnu triple=aarch64-conda-linux-gnu
  local gcc=$home/gcc-$arm_gcc_version relay=$home/$target/debug/outbox
  rustup target add "$target"
  install_gcc "$gcc" aarch64 "$arm_gcc_version"
  AR=$gcc/bin/$triple-ar RANLIB=$gcc/bin/$triple-ranlib HOST_CC=gcc \
    build_with_gcc "$gcc" aarch64 --profile test --target "$target" --target-dir "$home"
  check_portability "$relay"
  export OUTBOX_BIN=$home/outbox-under-qemu
  # With `exec`, the tests' signals reach the relay.
  printf '#!/usr/bin/env bash\nexec qemu-aarch64-static -L %q -E LD_LIBRARY_PATH=%q %q "$@"\n' \
    "$gcc/$triple/sysroot" "$gcc/lib/gcc/$triple/$arm_gcc_version" "$relay" | install /dev/stdin "$OUTBOX_BIN"
}

run_arm_tests() {
  local names=(
    platform::a_kill_causes_no_loss_or_reordering_in_{kafka,redis}
    platform::a_command_job_completes_and_leaves_no_process
    # Kafka's TLS uses OpenSSL, and Redis's uses rustls. Both have separate code for Arm.
    sinks::kafka_scram::tls_with_scram_delivers_and_a_wrong_password_is_an_outage
    sinks::redis::tls_with_a_private_ca_and_a_client_certificate
  )
  run_tests --test brokers -- --exact "${names[@]}"
  grep -q "^test result: ok. ${#names[@]} passed" "$log" || die "fewer than ${#names[@]} tests ran: correct the names in run_arm_tests"
}
