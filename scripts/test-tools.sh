# shellcheck shell=bash
# Functions that install the servers and clients used by the tests. Other scripts source this file.

readonly postgres13_version=13.23
readonly mysql_version=8.4.2
readonly litestream_version=0.5.10
readonly mdbook_version=0.5.2
readonly actionlint_version=1.7.12
readonly postgres18_version=18.6
readonly go_version=1.27.5
readonly staticcheck_version=0.8.2
# Under root the servers run as the user postgres, which must be able to read this directory.
if [ "$(id -u)" = 0 ]; then tools=/var/cache/outbox-tests; else tools=$PWD/target/test-tools; fi
client_tools=$tools/client-tools

has_postgres() { compgen -G '/usr/lib/postgresql/*/bin/initdb' >/dev/null || [ -n "${OUTBOX_TEST_POSTGRES_BIN:-}" ]; }

install_gate_packages() {
  local missing=()
  hash cc c++ make perl 2>/dev/null || missing+=(build-essential)
  has_postgres || missing+=(postgresql)
  command -v sqlite3 >/dev/null || missing+=(sqlite3)
  command -v openssl >/dev/null || missing+=(openssl)
  command -v python3 >/dev/null || missing+=(python3)
  apt_install "${missing[@]}"
}

install_integration_packages() {
  local missing=()
  command -v pgbouncer >/dev/null || missing+=(pgbouncer)
  # These two packages have the programs, but no system service.
  [ -x /usr/sbin/mariadbd ] || missing+=(mariadb-server-core)
  command -v mariadb >/dev/null || missing+=(mariadb-client-core)
  command -v zsh >/dev/null || missing+=(zsh)
  command -v fish >/dev/null || missing+=(fish)
  command -v pkg-config >/dev/null || missing+=(pkg-config)
  pkg-config --exists openssl 2>/dev/null || missing+=(libssl-dev)
  command -v shellcheck >/dev/null || missing+=(shellcheck)
  # The feature sqlite-unbundled makes its bindings from the system's header, which takes minutes.
  if [ -n "${OUTBOX_TEST_LONG:-}" ]; then
    command -v cmake >/dev/null || missing+=(cmake)
    [ -e /usr/include/postgresql/libpq-fe.h ] || missing+=(libpq-dev)
    local program
    for program in buildah debootstrap jq; do command -v $program >/dev/null || missing+=("$program"); done
    # Kafka's login by Kerberos, and a realm to log in to.
    [ -e /usr/include/sasl/sasl.h ] || missing+=(libsasl2-dev)
    compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' >/dev/null || missing+=(libsasl2-modules-gssapi-mit)
    command -v krb5kdc >/dev/null || missing+=(krb5-kdc)
    command -v kadmin.local >/dev/null || missing+=(krb5-admin-server)
    command -v kinit >/dev/null || missing+=(krb5-user)
    compgen -G '/usr/lib/llvm*/lib/libclang.so*' >/dev/null || [ -n "${LIBCLANG_PATH:-}" ] || missing+=(libclang-dev)
  fi
  [ -e /usr/include/sqlite3.h ] || missing+=(libsqlite3-dev)
  command -v redis-server >/dev/null || missing+=(redis-server)
  command -v nats-server >/dev/null || missing+=(nats-server)
  [ -x /usr/lib/rabbitmq/bin/rabbitmq-server ] || missing+=(rabbitmq-server)
  compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' >/dev/null || missing+=(faketime)
  command -v promtool >/dev/null || missing+=(prometheus)
  command -v chromedriver >/dev/null || missing+=(chromium chromium-driver)
  command -v go >/dev/null || missing+=(golang-go)
  command -v mvn >/dev/null || missing+=(maven)
  [ -e /usr/share/php/Illuminate/Database/autoload.php ] || missing+=(php-illuminate-database)
  php -r 'exit(extension_loaded("pdo_mysql") ? 0 : 1);' 2>/dev/null || missing+=(php-cli php-mysql)
  apt_install "${missing[@]}"
}

install_client_packages() {
  local missing=()
  hash cc c++ make 2>/dev/null || missing+=(build-essential)
  has_postgres || missing+=(postgresql)
  [ -x /usr/sbin/mariadbd ] || missing+=(mariadb-server-core)
  command -v mariadb >/dev/null || missing+=(mariadb-client-core)
  command -v openssl >/dev/null || missing+=(openssl)
  command -v go >/dev/null || missing+=(golang-go)
  command -v mvn >/dev/null || missing+=(maven)
  [ -e /usr/include/sqlite3.h ] || missing+=(libsqlite3-dev)
  apt_install "${missing[@]}"
}

apt_install() {
  local missing=("$@")
  [ ${#missing[@]} -gt 0 ] || return 0
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    die "missing: ${missing[*]}. Install them, on Debian and Ubuntu: sudo apt-get install ${missing[*]}"
  fi
  say "installing ${missing[*]}"
  apt-get update -q
  # Servers that packages bring are not to start by themselves: the tests start their own.
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "${missing[@]}"
}

install_toolchain() {
  local channel
  channel=$(sed -n 's/^channel = "\(.*\)"$/\1/p' rust-toolchain.toml)
  if ! command -v rustup >/dev/null; then
    command -v cargo >/dev/null || die "no Rust: install rustup (https://rustup.rs)"
    return 0
  fi
  rustup run "$channel" cargo clippy --version >/dev/null 2>&1 && rustup run "$channel" cargo fmt --version >/dev/null 2>&1 && return 0
  say "installing Rust $channel"
  rustup toolchain install "$channel" --profile minimal --component clippy,rustfmt
}

# The oldest supported PostgreSQL, which the distribution no longer has.
install_other_postgres_versions() {
  install_postgres "$postgres13_version"
  install_postgres "$postgres18_version"
}

# install_postgres VERSION: fetches that server with its client programs, and exports a variable such as OUTBOX_TEST_POSTGRES13_BIN.
install_postgres() {
  local variable=OUTBOX_TEST_POSTGRES${1%%.*}_BIN home=$tools/postgres-$1
  [ -z "${!variable:-}" ] || return 0
  if [ ! -e "$home/complete" ]; then
    say "fetching PostgreSQL $1"
    rm -rf "$home"
    micromamba create -q -y -p "$home" --override-channels -c conda-forge "postgresql=$1" ||
      die "cannot fetch PostgreSQL $1: install micromamba, or set $variable to the directory of that version's initdb and pg_dump"
    chmod -R a+rX "$tools"
    touch "$home/complete"
  fi
  export "$variable=$home/bin"
}

# Debian has MariaDB, but not MySQL.
mysql_home=$tools/mysql-${mysql_version%.*}

install_mysql() {
  [ "$mysql_version" != "$(cat "$mysql_home/complete" 2>/dev/null)" ] || return 0
  say "fetching MySQL $mysql_version"
  rm -rf "$mysql_home"
  micromamba create -q -y -p "$mysql_home" --override-channels -c conda-forge mysql-{server,client}="$mysql_version"
  echo "$mysql_version" >"$mysql_home/complete"
}

# Without micromamba, the Litestream test uses the program on the PATH, or is skipped.
install_litestream() {
  if [ -n "${OUTBOX_TEST_LITESTREAM:-}" ] || ! command -v micromamba >/dev/null; then return 0; fi
  local home=$tools/litestream-$litestream_version
  if [ ! -x "$home/bin/litestream" ]; then
    say "fetching Litestream $litestream_version"
    rm -rf "$home"
    micromamba create -q -y -p "$home" --override-channels -c conda-forge "litestream=$litestream_version" || return 0
  fi
  export OUTBOX_TEST_LITESTREAM=$home/bin/litestream
}

# Without micromamba, this compiles mdBook, which takes a few minutes.
install_mdbook() {
  local home=$tools/mdbook-$mdbook_version
  if [ ! -x "$home/bin/mdbook" ]; then
    rm -rf "$home"
    { command -v micromamba >/dev/null && micromamba create -q -y -p "$home" --override-channels -c conda-forge "mdbook=$mdbook_version"; } ||
      cargo install "mdbook@$mdbook_version" --locked --debug --no-default-features --features search --root "$home"
  fi
  PATH=$home/bin:$PATH
}

# Without micromamba, this compiles actionlint with Go.
install_actionlint() {
  local home=$tools/actionlint-$actionlint_version
  if [ ! -x "$home/bin/actionlint" ]; then
    rm -rf "$home"
    { command -v micromamba >/dev/null && micromamba create -q -y -p "$home" --override-channels -c conda-forge "actionlint=$actionlint_version"; } ||
      GOBIN=$home/bin go install "github.com/rhysd/actionlint/cmd/actionlint@v$actionlint_version"
  fi
  PATH=$home/bin:$PATH
}

# The programs of scripts/publish, except skopeo. Trusted publishing needs npm 11.5.1 or later, which this Node includes.
install_publish_tools() {
  local home=$tools/publish wanted=(gh=2.102.0 kubernetes-helm=4.2.0 nodejs=26.10.0 python=3.15.1 uv=0.12.21)
  if [ "${wanted[*]}" != "$(cat "$home/complete" 2>/dev/null)" ]; then
    rm -rf "$home"
    micromamba create -q -y -p "$home" --override-channels -c conda-forge "${wanted[@]}"
    echo "${wanted[*]}" >"$home/complete"
  fi
  PATH=$home/bin:$PATH
}

# install_runtime PACKAGE VERSION PROGRAM: fetches a package from conda-forge, unless PROGRAM has that version or a later one.
install_runtime() {
  local home=$tools/$1-$2 installed
  installed=$("$3" --version 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
  if printf '%s\n' "$2" "${installed:-0}" | sort -CV; then return 0; fi
  if [ ! -e "$home/complete" ]; then
    command -v micromamba >/dev/null || die "$3 must have version $2 or later: install it, or install micromamba to have it fetched"
    say "fetching $1 $2"
    rm -rf "$home"
    micromamba create -q -y -p "$home" --override-channels -c conda-forge "$1>=$2"
    touch "$home/complete"
  fi
  PATH=$home/bin:$PATH
}

install_java() { install_runtime openjdk 25 javac; }
install_node() { install_runtime nodejs 26.1 node; }
install_python() { install_runtime python 3.15 python3; }

# The linters, compilers and Python drivers of scripts/check-clients.
install_client_tools() {
  local home=$client_tools/python wanted
  install_node
  install_python
  # pip compiles mysqlclient.
  { hash cc && pkg-config --exists libmariadb; } 2>/dev/null || apt_install build-essential pkg-config libmariadb-dev
  wanted=$(python3 --version; cat clients/tests/requirements.txt)
  if [ "$wanted" != "$(cat "$home/complete" 2>/dev/null)" ]; then
    say "fetching the tools for the Python client"
    rm -rf "$home"
    python3 -m venv "$home"
    "$home/bin/pip" install -q --disable-pip-version-check -r clients/tests/requirements.txt
    printf '%s\n' "$wanted" >"$home/complete"
  fi
  home=$client_tools/node
  wanted=$(cat clients/typescript/package{,-lock}.json)
  if [ "$wanted" != "$(cat "$home/complete" 2>/dev/null)" ]; then
    say "fetching the tools for the TypeScript client"
    rm -rf "$home"
    mkdir -p "$home"
    cp clients/typescript/package{,-lock}.json "$home"
    npm ci --prefix "$home" --no-audit --no-fund --ignore-scripts
    printf '%s\n' "$wanted" >"$home/complete"
  fi
}

# Clients of other libraries: they read back what the relay has delivered.
install_clients() {
  local home=$tools/clients wanted=tests/consume/requirements.txt
  if ! cmp -s "$wanted" "$home/complete"; then
    say "fetching broker clients"
    rm -rf "$home"
    mkdir -p "$tools"
    python3 -m venv "$home"
    "$home/bin/pip" install -q --disable-pip-version-check -r "$wanted"
    chmod -R a+rX "$home"
    cp "$wanted" "$home/complete"
  fi
  export OUTBOX_TEST_PYTHON=$home/bin/python
}

# install_jars SERVER VARIABLE: fetches the Maven artifacts in tests/SERVER/pom.xml, and exports their directory.
install_jars() {
  [ -z "${!2:-}" ] || return 0
  local home=$tools/$1 pom=tests/$1/pom.xml
  if ! cmp -s "$pom" "$home/complete"; then
    say "fetching what $pom names"
    rm -rf "$home"
    mkdir -p "$home"
    mvn -q -B -f "$pom" dependency:copy-dependencies -DoutputDirectory="$home/libs"
    chmod -R a+rX "$home"
    cp "$pom" "$home/complete"
  fi
  export "$2=$home/libs"
}

# Debian 12 has Go 1.19, which cannot switch to another toolchain by itself.
# It can still download and verify one, because the Go project publishes its toolchains as modules.
install_go() {
  if printf 'go%s\n%s\n' "${go_version%.*}" "$(go env GOVERSION)" | sort -CV; then return 0; fi
  local home=$tools/go-$go_version module
  module=golang.org/toolchain@v0.0.1-go$go_version.linux-$(go env GOHOSTARCH)
  if [ ! -e "$home/complete" ]; then
    say "fetching Go $go_version"
    GOMODCACHE=$home go mod download -modcacherw "$module" || die "cannot fetch Go: install version ${go_version%.*} or newer"
    chmod -R a+x "$home/$module/"{bin,pkg/tool}
    touch "$home/complete"
  fi
  unset GOROOT
  PATH=$home/$module/bin:$PATH
}

# Staticcheck reads the compiler's output, so each version of Go needs its own build.
install_staticcheck() {
  local home
  home=$tools/staticcheck-$staticcheck_version-$(go env GOVERSION)
  if [ ! -x "$home/staticcheck" ]; then
    say "building Staticcheck $staticcheck_version"
    GOBIN=$home GOGC=400 go install -gcflags='-N -l -dwarf=false' -ldflags=-s "honnef.co/go/tools/cmd/staticcheck@v$staticcheck_version"
  fi
  PATH=$home:$PATH
}

# pubsub_go COMMAND [ARGUMENT]...: runs Go in tests/pubsub. Its 500 packages compile faster without optimization.
pubsub_go() { CGO_ENABLED=0 GOGC=400 go "$1" -C tests/pubsub -buildvcs=false -gcflags='all=-N -l -dwarf=false' "${@:2}" .; }

install_pubsub_server() {
  export OUTBOX_TEST_PUBSUB_BIN=$tools/pubsub/server
  say "building tests/pubsub"
  pubsub_go build -ldflags=-s -o "$OUTBOX_TEST_PUBSUB_BIN"
}

lint_pubsub_server() {
  "$(go env GOROOT)/bin/gofmt" -d tests/pubsub | diff /dev/null - || die "run gofmt -w tests/pubsub"
  pubsub_go vet
}

# The programs of examples/writers, which write to the outbox from other languages, ready to be run.
install_writers() {
  export OUTBOX_TEST_WRITERS=$tools/writers
  mkdir -p "$OUTBOX_TEST_WRITERS"
  install_python_writers python
  install_python_writers orm/python
  install_java_writer java
  install_java_writer orm/java
  install_node_writers || without_writers Node "$(node --version 2>&1 | head -n 1)"
  install_node_orms || without_writers "Node ORM" "$(node --version 2>&1 | head -n 1)"
  install_go_writer go || without_writers Go "$(go version 2>&1 | head -n 1)"
  install_go_writer orm/go || without_writers GORM "$(go version 2>&1 | head -n 1)"
}

without_writers() { printf '\n!! The %s programs of examples/writers cannot be made (%s): their tests are skipped.\n\n' "$1" "$2" >&2; }

install_python_writers() {
  local home=$OUTBOX_TEST_WRITERS/$1 wanted=examples/writers/$1/requirements.txt
  ! cmp -s "$wanted" "$home/complete" || return 0
  say "fetching what $wanted names"
  rm -rf "$home"
  python3 -m venv "$home"
  "$home/bin/pip" install -q --disable-pip-version-check -r "$wanted"
  cp "$wanted" "$home/complete"
}

install_java_writer() {
  local home=$OUTBOX_TEST_WRITERS/$1 pom=examples/writers/$1/pom.xml
  if ! cmp -s "$pom" "$home/complete"; then
    say "fetching what $pom names"
    rm -rf "$home"
    mvn -q -B -f "$pom" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$home/libs"
    cp "$pom" "$home/complete"
  fi
  javac -cp "$home/libs/*" -d "$home/classes" "examples/writers/$1/src/main/java/"*.java
}

install_node_writers() {
  local home=$OUTBOX_TEST_WRITERS/node wanted
  hash node npm 2>/dev/null || { rm -rf "$home"; return 1; }
  wanted=$(node --version; cat examples/writers/node/package.json)
  if [ "$wanted" != "$(cat "$home/complete" 2>/dev/null)" ]; then
    say "fetching pg and better-sqlite3"
    rm -rf "$home"
    mkdir -p "$home"
    cp examples/writers/node/package.json "$home"
    npm install --prefix "$home" --no-audit --no-fund --no-package-lock --ignore-scripts || { rm -rf "$home"; return 1; }
    printf '%s\n' "$wanted" >"$home/complete"
  fi
  cp examples/writers/node/*.mjs "$home"
}

install_node_orms() {
  local home=$OUTBOX_TEST_WRITERS/orm/node sources=examples/writers/orm/node wanted
  hash node npm 2>/dev/null || { rm -rf "$home"; return 1; }
  wanted=$(node --version; cat "$sources/package.json" "$sources/schema.prisma")
  if [ "$wanted" != "$(cat "$home/complete" 2>/dev/null)" ]; then
    say "fetching what $sources/package.json names"
    rm -rf "$home"
    mkdir -p "$home"
    cp "$sources/"{package.json,schema.prisma} "$home"
    npm install --prefix "$home" --no-audit --no-fund --no-package-lock --ignore-scripts || { rm -rf "$home"; return 1; }
    # Where this fails so does Prisma's test.
    if generate_prisma_client "$home"; then printf '%s\n' "$wanted" >"$home/complete"; fi
  fi
  cp "$sources/"*.mjs "$home"
}

# The other libraries of the TypeScript client's tests. They are installed below the ORMs, where Node finds those too.
install_node_libraries() {
  local orms=$OUTBOX_TEST_WRITERS/orm/node sources=clients/typescript/tests/libraries wanted
  local home=$orms/libraries
  wanted=$(cat "$sources/"{package.json,*.prisma})
  [ "$wanted" != "$(cat "$home/complete" 2>/dev/null)" ] || return 0
  say "fetching what $sources/package.json names"
  rm -rf "$home"
  mkdir -p "$home"
  cp "$sources/"{package.json,*.prisma} "$home"
  npm install --prefix "$home" --no-audit --no-fund --no-package-lock --ignore-scripts --loglevel error
  # Prisma's adapter depends on better-sqlite3 12, which has no binary in its package. Without it, Node finds that of the ORMs.
  rm -r "$home/node_modules/better-sqlite3"
  generate_prisma_client "$home" >/dev/null
  generate_prisma_client "$home" --schema mysql.prisma >/dev/null
  # Sequelize needs sqlite3. Linking it to the system's SQLite avoids most of its compile time.
  use_installed_node_headers
  (cd "$home/node_modules/sqlite3" && CXXFLAGS='-O0 -g0' ../.bin/node-gyp rebuild --sqlite=/usr) >"$home/build.log" 2>&1 ||
    die "cannot compile the npm package sqlite3: see $home/build.log"
  ln -sfn "$home/node_modules/sqlite3" "$orms/node_modules/sqlite3"
  printf '%s\n' "$wanted" >"$home/complete"
}

# Where the headers of Node are installed they need not be fetched.
use_installed_node_headers() {
  local prefix
  prefix=$(node -p 'path.resolve(process.execPath, "../..")')
  if [ -e "$prefix/include/node/node.h" ]; then export npm_config_nodedir=$prefix; fi
}

# Given an engine, Prisma does not fetch its own, which comes from outside the registry and is not needed for this.
generate_prisma_client() {
  (cd "$1" && CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=$(type -P true) \
    "$OUTBOX_TEST_WRITERS/orm/node/node_modules/.bin/prisma" generate "${@:2}")
}

# SQLite is linked where its headers are, for compiling it takes longer than all the rest.
install_go_writer() {
  local home=$OUTBOX_TEST_WRITERS/$1 tags=()
  rm -rf "$home"
  command -v go >/dev/null || return 1
  if [ -e /usr/include/sqlite3.h ]; then tags=(-tags libsqlite3); fi
  say "building examples/writers/$1"
  go build -C "examples/writers/$1" "${tags[@]}" -o "$home/writer" .
}
