# syntax=docker/dockerfile:1
# Run this in the repository root:
#   docker build -f deploy/docker/Dockerfile -t outbox .
ARG RUST=1.100.1
ARG DEBIAN=bookworm
# Extra Cargo features, such as kafka-kerberos.
ARG FEATURES=

FROM rust:${RUST}-slim-${DEBIAN} AS build
# librdkafka, zlib, zstd and SQLite need C and C++ compilers. Building OpenSSL for Kafka's TLS needs Perl.
# Kerberos needs libsasl2.
RUN apt-get update \
 && apt-get install -y --no-install-recommends g++ libsasl2-dev make perl pkg-config zlib1g-dev \
 && rm -rf /var/lib/apt/lists/*
# Use the base image's toolchain, because the extra components in rust-toolchain.toml are only for development.
ARG RUST
ENV RUSTUP_TOOLCHAIN=${RUST} \
    CARGO_PROFILE_RELEASE_STRIP=symbols
ARG FEATURES
# The commit that `outbox --version` prints.
ARG SOURCE_COMMIT
WORKDIR /src
COPY . .
RUN --mount=type=cache,target=/usr/local/cargo/registry \
    --mount=type=cache,target=/src/target \
    cargo build --locked --profile release-lto -p outbox-relay --features "kafka-bundled-openssl ${FEATURES}" \
 && cp target/release-lto/outbox /usr/local/bin/outbox

FROM debian:${DEBIAN}-slim
ARG FEATURES
RUN case "${FEATURES}" in *kerberos*) kerberos="krb5-user libsasl2-modules-gssapi-mit" ;; esac \
 && apt-get update \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends ca-certificates zlib1g ${kerberos} \
 && rm -rf /var/lib/apt/lists/* \
 && useradd --system --uid 10001 --user-group --create-home --home-dir /var/lib/outbox --shell /usr/sbin/nologin outbox
COPY --from=build /usr/local/bin/outbox /usr/local/bin/outbox
COPY --chmod=755 deploy/docker/healthcheck /usr/local/bin/outbox-healthcheck
# Override the configuration file, so that probes and metrics are reachable from outside the container over IPv4 and IPv6.
ENV OUTBOX_HTTP__LISTEN=[::]:9464 \
    OUTBOX_LOG=json
USER 10001:10001
WORKDIR /var/lib/outbox
EXPOSE 9464
HEALTHCHECK --interval=10s --timeout=3s --start-period=10s --retries=3 CMD ["outbox-healthcheck"]
ENTRYPOINT ["outbox"]
CMD ["run"]
