# shellcheck shell=bash
# Functions that install the servers and clients used by the tests. Other scripts source this file, on macOS with Bash 3.2.

readonly postgres13_version=13.23 postgres18_version=18.6 mysql_version=8.4.2
readonly litestream_version=0.5.10 mdbook_version=0.5.2 actionlint_version=1.7.12
readonly go_version=1.27.5 staticcheck_version=0.8.2
# All clones share this directory. Under root the servers run as the user postgres, which must be able to read it.
if [ "$(id -u)" = 0 ]; then tools=/var/cache/outbox-tests; else tools=${XDG_CACHE_HOME:-$HOME/.cache}/outbox-tests; fi

say() { printf '\n== %s\n' "$*"; }
die() { printf 'scripts/%s: %s\n' "${0##*/}" "$*" >&2; exit 1; }

# locate_package PACKAGE: prints the path of a file that shows that the Debian package, or its equivalent, is installed.
locate_package() {
  case $1 in
    build-essential) type -P make >/dev/null && type -P c++ ;;
    postgresql) compgen -G "${OUTBOX_TEST_POSTGRES_BIN:-/usr/lib/postgresql/*/bin}/postgres" ;;
    # These two packages have the programs, but no system service.
    mariadb-server-core) type -P mariadbd ;;
    mariadb-client-core) type -P mariadb ;;
    rabbitmq-server) compgen -G /usr/lib/rabbitmq/bin/rabbitmq-server ;;
    faketime) compgen -G '/usr/lib/*/faketime/libfaketimeMT.so.1' ;;
    prometheus) type -P promtool ;;
    chromium-driver) type -P chromedriver ;;
    golang-go) type -P go ;;
    maven) type -P mvn ;;
    php-cli) type -P php ;;
    php-mysql) compgen -G '/usr/lib/php/*/pdo_mysql.so' ;;
    php-illuminate-database) compgen -G /usr/share/php/Illuminate/Database/autoload.php ;;
    libssl-dev) compgen -G /usr/include/openssl/ssl.h ;;
    libsqlite3-dev) compgen -G /usr/include/sqlite3.h ;;
    libmariadb-dev) type -P mariadb_config ;;
    libpq-dev) compgen -G /usr/include/postgresql/libpq-fe.h ;;
    libclang-dev) compgen -G "${LIBCLANG_PATH:-/usr/lib/llvm*/lib}/libclang.so*" ;;
    libsasl2-dev) compgen -G /usr/include/sasl/sasl.h ;;
    libsasl2-modules-gssapi-mit) compgen -G '/usr/lib/*/sasl2/libgssapiv2.so' ;;
    krb5-kdc) type -P krb5kdc ;;
    krb5-admin-server) type -P kadmin.local ;;
    krb5-user) type -P kinit ;;
    qemu-user-static) type -P qemu-aarch64-static ;;
    *) type -P "$1" ;;
  esac
}

# require_packages PACKAGE...: installs those that are missing.
require_packages() {
  local package missing=()
  for package in $(printf '%s\n' "$@" | sort -u); do locate_package "$package" >/dev/null || missing+=("$package"); done
  [ ${#missing[@]} = 0 ] || apt_install "${missing[@]}"
}

apt_install() {
  if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
    die "missing: $*. Install them, on Debian and Ubuntu: sudo apt-get install $*"
  fi
  say "installing $*"
  apt-get update -q
  # Servers that packages bring are not to start by themselves: the tests start their own.
  RUNLEVEL=1 DEBIAN_FRONTEND=noninteractive apt-get install -q -y --no-install-recommends "$@"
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

# install_once NAME VERSION FUNCTION [ARGUMENT]...: has FUNCTION create the directory $tools/NAME, which it gets as `home`,
# unless it has already done that for VERSION.
install_once() {
  local home=$tools/$1
  [ "$2" != "$(cat "$home/complete" 2>/dev/null)" ] || return 0
  say "installing $1"
  rm -rf "$home"
  mkdir -p "${home%/*}"
  "${@:3}"
  chmod -R a+rX "$home"
  chmod a+rx "$tools"
  printf '%s\n' "$2" >"$home/complete"
}

create_conda_environment() {
  command -v micromamba >/dev/null || die "cannot fetch $*: install micromamba (https://mamba.readthedocs.io)"
  micromamba create -q -y -p "$home" --override-channels -c conda-forge "$@"
}

create_python_environment() { python3 -m venv "$home"; "$home/bin/pip" install -q --disable-pip-version-check -r "$1"; }
copy_jars() { mvn -q -B -f "$1" dependency:copy-dependencies -DincludeScope=runtime -DoutputDirectory="$home/libs"; }

# create_node_project FILE...: installs the dependencies of the package.json among the files.
create_node_project() {
  local command=install
  install -D -m 644 -t "$home" "$@"
  [ ! -e "$home/package-lock.json" ] || command=ci
  npm $command --prefix "$home" --no-audit --no-fund --ignore-scripts --loglevel error
}

# Each of these installs $tools/NAME, from packages of conda-forge, a requirements.txt or a pom.xml.
install_conda() { install_once "$1" "${*:2}" create_conda_environment "${@:2}"; }
install_requirements() { install_once "$1" "$(python3 --version; cat "$2")" create_python_environment "$2"; }
install_jars() { install_once "$1" "$(cat "$2")" copy_jars "$2"; }

# install_programs NAME PACKAGE...: works like install_conda, and puts the programs on PATH.
install_programs() { install_conda "$@"; PATH=$tools/$1/bin:$PATH; }

# install_runtime PACKAGE VERSION PROGRAM: fetches a package from conda-forge, unless PROGRAM has that version or a later one.
install_runtime() {
  local installed
  installed=$("$3" --version 2>/dev/null | grep -oE '[0-9]+(\.[0-9]+)*' | sed -n 1p) || true
  printf '%s\n' "$2" "${installed:-0}" | sort -CV || install_programs "$1" "$1>=$2"
}

install_java() { install_runtime openjdk 25 javac; }
install_node() { install_runtime nodejs 26.1 node; }
install_python() { install_runtime python 3.15 python3; }
install_mdbook() { install_programs mdbook "mdbook=$mdbook_version"; }
install_actionlint() { install_programs actionlint "actionlint=$actionlint_version"; }
install_litestream() { install_programs litestream "litestream=$litestream_version"; }
install_mysql() { install_conda mysql "mysql-server=$mysql_version" "mysql-client=$mysql_version"; }

# The programs of scripts/publish, except skopeo. Trusted publishing needs npm 11.5.1 or later, which this Node includes.
install_publish_tools() { install_programs publish gh=2.102.0 kubernetes-helm=4.2.0 nodejs=26.10.0 python=3.15.1 uv=0.12.21; }

# The oldest supported PostgreSQL, and the newest.
install_postgres_versions() {
  install_conda postgres-13 "postgresql=$postgres13_version"
  install_conda postgres-18 "postgresql=$postgres18_version"
  export OUTBOX_TEST_POSTGRES13_BIN=$tools/postgres-13/bin
}

# Debian 12 has Go 1.19, which cannot switch to another toolchain by itself.
# It can still download and verify one, because the Go project publishes its toolchains as modules.
install_go() {
  if printf 'go%s\n%s\n' "${go_version%.*}" "$(go env GOVERSION)" | sort -CV; then return 0; fi
  local module
  module=golang.org/toolchain@v0.0.1-go$go_version.linux-$(go env GOHOSTARCH)
  install_once go "$go_version" download_go "$module"
  unset GOROOT
  PATH=$tools/go/$module/bin:$PATH
}

download_go() { GOMODCACHE=$home go mod download -modcacherw "$1"; chmod -R a+x "$home/$1/"{bin,pkg/tool}; }

# Staticcheck reads the compiler's output, so each version of Go needs its own build.
install_staticcheck() {
  install_once staticcheck "$staticcheck_version $(go env GOVERSION)" build_staticcheck
  PATH=$tools/staticcheck:$PATH
}

build_staticcheck() {
  GOBIN=$home GOGC=400 go install -gcflags='-N -l -dwarf=false' -ldflags=-s "honnef.co/go/tools/cmd/staticcheck@v$staticcheck_version"
}

# Clients of other libraries, which read back what the relay has delivered.
install_consumers() {
  install_python
  install_requirements consumers tests/consume/requirements.txt
  export OUTBOX_TEST_PYTHON=$tools/consumers/bin/python
}

install_broker_tools() {
  install_consumers
  install_java
  install_go
  install_jars kafka tests/kafka/pom.xml
  install_jars elasticmq tests/elasticmq/pom.xml
  export OUTBOX_TEST_KAFKA_LIBS=$tools/kafka/libs OUTBOX_TEST_ELASTICMQ_LIBS=$tools/elasticmq/libs OUTBOX_TEST_PUBSUB_BIN=$tools/pubsub/server
  pubsub_go build -ldflags=-s -o "$OUTBOX_TEST_PUBSUB_BIN"
}

# pubsub_go COMMAND [ARGUMENT]...: runs Go in tests/pubsub. Its 500 packages compile faster without optimization.
pubsub_go() { CGO_ENABLED=0 GOGC=400 go "$1" -C tests/pubsub -buildvcs=false -gcflags='all=-N -l -dwarf=false' "${@:2}" .; }

# The linters, compilers and Python drivers of the clients.
install_client_tools() {
  local lock=(clients/typescript/package{,-lock}.json)
  install_node
  install_python
  # pip compiles mysqlclient.
  require_packages build-essential pkg-config libmariadb-dev
  install_requirements client-tools/python clients/tests/requirements.txt
  install_once client-tools/node "$(cat "${lock[@]}")" create_node_project "${lock[@]}"
}

# install_writers DIRECTORY...: makes the programs in these directories of examples/writers ready to run.
install_writers() {
  local name sources
  export OUTBOX_TEST_WRITERS=$tools/writers
  for name; do
    sources=examples/writers/$name
    case $name in
      *python) install_python; install_requirements "writers/$name" "$sources/requirements.txt" ;;
      *java)
        install_java
        install_jars "writers/$name" "$sources/pom.xml"
        rm -rf "$OUTBOX_TEST_WRITERS/$name/classes"
        javac -cp "$OUTBOX_TEST_WRITERS/$name/libs/*" -d "$OUTBOX_TEST_WRITERS/$name/classes" "$sources/src/main/java/"*.java
        ;;
      *node)
        install_node
        install_once "writers/$name" "$(node --version; find "$sources" -maxdepth 1 -name '*.prisma' -exec cat {} +; cat "$sources/package.json")" \
          create_node_writers "$sources"
        rm -f "$OUTBOX_TEST_WRITERS/$name/"*.mjs
        cp "$sources/"*.mjs "$OUTBOX_TEST_WRITERS/$name"
        ;;
      *go)
        install_go
        # Linking the system's SQLite avoids a minute of compiling.
        GOGC=400 go build -C "$sources" -buildvcs=false -tags libsqlite3 -o "$OUTBOX_TEST_WRITERS/$name/writer" .
        ;;
    esac
  done
}

create_node_writers() {
  create_node_project "$1/package.json"
  [ ! -e "$1/schema.prisma" ] || generate_prisma_client "$1/schema.prisma"
}

# The other libraries of the TypeScript client's tests. They are installed below the ORMs, where Node finds those too.
install_node_libraries() {
  install_writers orm/node
  install_once writers/orm/node/libraries "$(cat clients/typescript/tests/libraries/{package.json,*.prisma})" create_node_libraries
}

create_node_libraries() {
  local schema prefix
  create_node_project clients/typescript/tests/libraries/package.json
  # Prisma's adapter depends on better-sqlite3 12, which has no binary in its package. Without it, Node finds that of the ORMs.
  rm -r "$home/node_modules/better-sqlite3"
  for schema in clients/typescript/tests/libraries/*.prisma; do generate_prisma_client "$schema"; done
  # Sequelize needs sqlite3. Linking it to the system's SQLite avoids most of its compile time, and Node's headers need no download.
  prefix=$(node -p 'path.resolve(process.execPath, "../..")')
  if [ -e "$prefix/include/node/node.h" ]; then export npm_config_nodedir=$prefix; fi
  (cd "$home/node_modules/sqlite3" && CXXFLAGS='-O0 -g0' ../.bin/node-gyp rebuild --sqlite=/usr) >"$home/build.log" 2>&1 ||
    die "cannot compile the npm package sqlite3: see $home/build.log"
  ln -sfn "$home/node_modules/sqlite3" "$home/../node_modules/sqlite3"
}

# Given an engine, Prisma does not fetch its own, which comes from outside the registry and is not needed for this.
generate_prisma_client() {
  cp "$1" "$home"
  CHECKPOINT_DISABLE=1 PRISMA_SCHEMA_ENGINE_BINARY=$(type -P true) \
    env -C "$home" "$OUTBOX_TEST_WRITERS/orm/node/node_modules/.bin/prisma" generate --schema "${1##*/}" >/dev/null
}
