# shellcheck shell=bash disable=SC2034,SC2154 # scripts/test shares its variables with this file.
# The suites of scripts/test: what each one needs, what it runs, and which files cannot affect it. See tests/README.md.

readonly gate_suites=(crates store e2e) client_suites=(workers libraries guides)
readonly all_suites=("${gate_suites[@]}" sources brokers browser integrations postgres-versions features packaging "${client_suites[@]}")

# Files that only some suites run.
readonly client_files=(clients/{go,python,tests,typescript} examples/{django,express,fastapi,go,spring})
readonly broker_files=(crates/outbox-sinks/src/sinks/{aws,kafka,nats,pubsub,rabbitmq} tests/{elasticmq,kafka,pubsub,tests/brokers})
readonly redis_sink=crates/outbox-sinks/src/sinks/redis
readonly console_files=(crates/outbox-console tests/tests/browser)
readonly prose=('docs/*.md' ARCHITECTURE.md CHANGELOG.md CONTRIBUTING.md)

# describe_suite SUITE sets these arrays:
#   packages     the Debian packages that the suite needs
#   installers   the commands that fetch its other tools
#   binaries     the test binaries in tests/tests that it runs
#   irrelevant   the files that cannot affect its result. Every other file is an input, and so is a page that its tests name.
describe_suite() {
  packages=() installers=() binaries=() irrelevant=("${client_files[@]}" "${broker_files[@]}" "$redis_sink" "${prose[@]}")
  local client_packages=(mariadb-{server,client}-core libmariadb-dev libsqlite3-dev golang-go maven)
  local client_installers=(install_client_tools install_node_libraries install_go install_java install_staticcheck)
  case $1 in
    # The first two have no records, so every run of --full repeats them.
    smoke) binaries=(smoke) ;;
    basics)
      packages=(redis-server "${client_packages[@]}") binaries=(brokers) installers=(install_consumers "${client_installers[@]}") ;;
    crates) packages=(zsh fish) irrelevant=("${client_files[@]}") ;;
    store) binaries=(store) irrelevant+=("${console_files[@]}") ;;
    e2e) binaries=(e2e) ;;
    sources)
      packages=(mariadb-{server,client}-core pgbouncer maven php-{cli,mysql,illuminate-database}) binaries=(sources)
      installers=('install_writers orm/node orm/java') ;;
    brokers)
      packages=(redis-server nats-server rabbitmq-server golang-go maven) binaries=(brokers) installers=(install_broker_tools)
      irrelevant=("${client_files[@]}" "${prose[@]}") ;;
    browser) packages=(chromium chromium-driver) binaries=(browser) ;;
    integrations)
      packages=(pgbouncer faketime prometheus libsqlite3-dev golang-go maven) binaries=(integrations)
      installers=(install_postgres_versions install_litestream 'install_writers python java node go orm/python orm/java orm/node orm/go') ;;
    postgres-versions) binaries=(store e2e) installers=(install_postgres_versions) irrelevant+=("${console_files[@]}") ;;
    features) binaries=(random previous_release) irrelevant=("${client_files[@]}" "${broker_files[@]}" "${prose[@]}") ;;
    packaging) packages=(libmariadb-dev) installers=(install_client_tools) irrelevant=('docs/*.md') ;;
    workers | libraries)
      packages=("${client_packages[@]}") installers=("${client_installers[@]}")
      irrelevant=("${broker_files[@]}" "$redis_sink" "${prose[@]}") ;;
    guides)
      packages=(curl jq prometheus redis-server "${client_packages[@]}") installers=("${client_installers[@]}")
      irrelevant=("${broker_files[@]}") ;;
    # The needs of --random, which is not part of --full.
    random)
      packages=(redis-server mariadb-{server,client}-core pgbouncer faketime golang-go maven) binaries=(random store)
      installers=(install_broker_tools) ;;
  esac
  packages+=(build-essential pkg-config libssl-dev postgresql sqlite3 openssl python3)
}

# collect ARRAY SUITE...: prints the distinct elements of one of those arrays.
collect() {
  local suite elements="$1[@]"
  for suite in "${@:2}"; do describe_suite "$suite" && printf '%s\n' "${!elements}"; done | awk 'NF && !seen[$0]++'
}

# Each function runs one suite. scripts/check-clients runs those of the clients.
run_smoke() { run_tests --test smoke -- "${filter[@]}"; }
run_basics() { run_tests --test brokers -- platform::a_kill_causes_no_loss_or_reordering_in_redis; }
run_crates() { OUTBOX_TEST_SHELLS="sh bash zsh fish" run_tests -- "${filter[@]}"; }
run_store() { run_tests --test store -- "${filter[@]}"; }
run_e2e() { run_tests --test e2e -- "${filter[@]}"; }
run_sources() { run_tests --test sources -- "${filter[@]}"; }
run_browser() { run_tests --test browser -- "${filter[@]}"; }
run_integrations() { run_tests --test integrations -- "${filter[@]}"; }
run_packaging() { scripts/check-publishing; }

run_brokers() {
  local selection=(--skip orders::other_brokers::)
  [ -z "${OUTBOX_TEST_LONG:-}" ] || selection=()
  test_cargo build --test brokers --bin orders --example custom-sink || return
  if ((${#filter[@]})); then run_tests --test brokers -- "${filter[@]}"; return; fi
  # These tests of other suites configure a broker's sink.
  run_tests --test e2e --test integrations -- broker_sinks_keep_their_options only_dead_letters_is_rejected that_compose_mounts &&
    run_tests --test brokers -- "${selection[@]}" && "$(go env GOROOT)/bin/gofmt" -d tests/pubsub | diff /dev/null - && pubsub_go vet
}

# Except with --long, this only compiles. It then starts with the run, and uses the CPU time that the tests leave.
run_features() { if [ -n "${background[features]:-}" ]; then wait_for_background features; else check_features; fi; }

check_features() {
  remove_other_clones_code "$tools/builds/features" &&
    CARGO_TARGET_DIR=$tools/builds CARGO_BUILD_BUILD_DIR=$tools/builds/features scripts/check-features
}

run_postgres-versions() {
  local status=0
  # PostgreSQL 13 cannot tell whether a value is compressed, and has no idle session timeout.
  run_on_postgres 13 --skip uncompressed_payload_size --skip role_settings_are || status=1
  run_on_postgres 18 && return $status
}

# run_on_postgres VERSION [TEST_OPTION]...
run_on_postgres() {
  local -x OUTBOX_TEST_POSTGRES_BIN=$tools/postgres-$1/bin OUTBOX_TEST_POSTGRES_ONLY=1
  local status=0 store_tests=(contract::postgres:: model:: claim_table:: commit_order:: --skip claim_table::turns:: --skip page_reads)
  local other_tests=(migrations::tests:: postgres::tests:: upgrades:: role_access:: commit_order:: every_database_command role_settings_are)
  if [ -n "${OUTBOX_TEST_LONG:-}" ]; then
    # The tests in `dumps` need a pg_dump of the server's version.
    store_tests=(--skip protocol:: --skip dumps:: --skip crashes:: --skip quickstart::)
    run_tests --test sources -- postgres::faults:: --skip among_tenants || status=1
  fi
  run_tests --test smoke --test store -- --skip sqlite "${store_tests[@]}" "${@:2}" || status=1
  run_tests --lib --test e2e -- "${other_tests[@]}" "${@:2}" && return $status
}
