# Runs .ci/run for each pull request and each push to main.
name: Test

on:
  push:
    branches: [main]
  pull_request:

permissions:
  contents: read

# A new commit cancels the earlier run of its pull request. Each push to main is tested.
concurrency:
  group: test-${{ github.event.pull_request.number || github.sha }}
  cancel-in-progress: true

env:
  LANG: C.UTF-8

jobs:
  test:
    name: Test
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    container:
      image: rust:1.100.1-bookworm
      # The tests leave orphaned processes, which the default PID 1 would never reap.
      options: --init
      # scripts/install-release-tools empties this directory to free disk space.
      volumes: ["/usr/local/lib/android:/unused-android-sdk"]
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with: { persist-credentials: false }
      - uses: mamba-org/setup-micromamba@d7c9bd84e824b79d2af72a2d4196c7f4300d3476 # v3.0.0
        with: { micromamba-version: 2.9.0-0, init-shell: none }
      - run: scripts/install-release-tools test
      - run: .ci/run
