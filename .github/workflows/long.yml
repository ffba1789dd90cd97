# Runs the slow and the random checks every week, and on request.
name: Long tests

on:
  schedule:
    - cron: "17 3 * * 6"
  workflow_dispatch:

permissions:
  contents: read

env:
  CARGO_INCREMENTAL: 0
  LANG: C.UTF-8

jobs:
  long:
    name: Long tests
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    container:
      image: rust:1.100.1-bookworm
      # The tests leave orphaned processes, which the default PID 1 would never reap. buildah and debootstrap need namespaces and mounts.
      options: --init --privileged
      # scripts/install-release-tools empties this directory to free disk space.
      volumes: ["/usr/local/lib/android:/unused-android-sdk"]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        # The comparisons with the last release need the history.
        with: { persist-credentials: false, fetch-depth: 0 }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { micromamba-version: 2.9.0-0, init-shell: none }
      - run: scripts/install-release-tools linux
      - run: scripts/test --long
