# A tag such as v0.1.2 builds, checks and publishes a release. A manual run only builds and checks.
#
# If publishing fails, choose "Re-run failed jobs", which continues with the same files. "Re-run all jobs" builds new files,
# and scripts/publish rejects a file that differs from a published one.
#
# The registries' trusted publishers refer to this file and to the environment `release` by name.
name: Release

on:
  push:
    tags: ["v[0-9]+.[0-9]+.[0-9]+"]
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: release-${{ github.ref }}
  cancel-in-progress: false

env:
  CARGO_INCREMENTAL: 0
  REPOSITORY_URL: ${{ github.server_url }}/${{ github.repository }}

jobs:
  linux:
    name: Build for ${{ matrix.machine }} Linux
    strategy:
      fail-fast: false
      matrix:
        include:
          - { machine: x86_64, runner: ubuntu-24.04 }
          - { machine: aarch64, runner: ubuntu-24.04-arm }
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    container:
      image: rust:1.100.1-bookworm
      # buildah and debootstrap need namespaces and mounts.
      options: --init --privileged
      # scripts/install-release-tools empties this directory to free disk space.
      volumes: ["/usr/local/lib/android:/unused-android-sdk"]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The check `git` has Cargo clone this checkout with its history.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { micromamba-version: 2.9.0-0, init-shell: none }
      - run: scripts/install-release-tools linux
      - run: scripts/release --public target/dist
      - run: scripts/check-packages target/dist archive glibc debian image
      - run: scripts/check-packages target/dist crates git
        if: matrix.machine == 'x86_64'
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: "${{ matrix.machine }}-linux", path: target/dist, if-no-files-found: error }

  macos:
    name: Build for macOS
    runs-on: macos-15
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { micromamba-version: 2.9.0-0, init-shell: none }
      - run: scripts/install-release-tools macos
      - run: scripts/release --public target/dist
      - run: scripts/check-packages target/dist archive
      - uses: actions/upload-artifact@bbbca2ddaa5d8feaa63e36b76fdaad77386f024f # v7.0.0
        with: { name: aarch64-macos, path: target/dist, if-no-files-found: error }

  publish:
    name: Publish
    if: github.event_name == 'push'
    needs: [linux, macos]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    environment: release
    permissions:
      actions: read # the built files
      contents: write # the release page
      id-token: write # trusted publishing to crates.io, PyPI and npm
      packages: write # the image and the chart
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { micromamba-version: 2.9.0-0, init-shell: none }
      - run: scripts/install-release-tools publish
      - uses: actions/download-artifact@3e5f45b2cfb9172054b4087a40e8e0b5a5461e7c # v8.0.1
        # With a token, the action uses the REST API, which lists the files of the whole run, including earlier attempts.
        with: { path: target/dist, github-token: "${{ github.token }}" }
      # This token lasts 30 minutes, so it is fetched last.
      - uses: rust-lang/crates-io-auth-action@c6f97d42243bad5fab37ca0427f495c86d5b1a18 # v1.0.5
        id: crates
      - run: scripts/publish "$GITHUB_REF_NAME" target/dist --upload
        env:
          CARGO_REGISTRY_TOKEN: ${{ steps.crates.outputs.token }}
          GH_TOKEN: ${{ github.token }}
