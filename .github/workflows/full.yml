# Runs the tests that are too slow for each change, including TSan, the fuzzers and a non-unity build.
name: Full test suite

on:
  schedule:
    - cron: "23 2 * * 1"
  workflow_dispatch:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  arm64:
    name: Cross-compile for arm64 and test under emulation
    runs-on: ubuntu-26.04
    timeout-minutes: 90
    container:
      image: debian:12
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      - run: tests/platforms/arm64.sh

  conda:
    name: Build with conda-forge's compiler and libraries
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: mamba-org/setup-micromamba@v3
        with:
          init-shell: none
          generate-run-shell: false
      - run: tests/platforms/conda.sh

  test:
    name: Run ${{ matrix.options }} on Debian 12
    runs-on: ubuntu-26.04
    timeout-minutes: 360
    # One job could exceed the time limit. Together, the groups are tests/run.sh --full.
    strategy:
      fail-fast: false
      matrix:
        options:
          - --group system
          - --group sanitizers
          - --group package
          - --group analysis
          - --group coverage
          - --step fresh-seeds
    container:
      image: debian:12
      # Some tests create namespaces and mount file systems. Others kill servers, whose children --init then reaps.
      options: --privileged --init --tmpfs /dev/shm:exec,size=8g
    steps:
      - name: Install Git
        run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # The workspace belongs to the runner's user, but the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - uses: ./.github/actions/micromamba
      - run: tests/run.sh ${{ matrix.options }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: reports ${{ matrix.options }}
          path: build/reports
