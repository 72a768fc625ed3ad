name: CI

on:
  push:
    branches: [main]
  pull_request:
  workflow_call:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    name: Run ${{ matrix.command }} on Debian ${{ matrix.debian }}
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        debian: [12, 13]
        # The sanitizers need a second build, so they run in parallel.
        command: [.ci/run, tests/run.sh --step asan]
    container:
      image: debian:${{ matrix.debian }}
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
      - run: ${{ matrix.command }}
      - if: always()
        uses: actions/upload-artifact@v7
        with:
          name: reports ${{ strategy.job-index }} on Debian ${{ matrix.debian }}
          path: build/reports
