# Continues fuzzing from the corpus of the previous run.
name: Fuzz

on:
  schedule:
    # GitHub deletes a cache that is unused for seven days, so a weekly run could lose the corpus.
    - cron: "41 2 * * 2,5"
  workflow_dispatch:

permissions:
  contents: read

concurrency: fuzz

defaults:
  run:
    shell: bash

jobs:
  fuzz:
    name: Run each fuzz target for five minutes
    runs-on: ubuntu-26.04
    timeout-minutes: 300
    container:
      image: debian:12
      # LeakSanitizer needs ptrace.
      options: --init --cap-add=SYS_PTRACE
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      # A cache entry is immutable, so each run restores the newest entry and saves another.
      - uses: actions/cache/restore@v6
        id: corpus
        with:
          path: build/fuzz/found
          key: fuzz-corpus-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: fuzz-corpus-
      # The script does not pass -seed, so libFuzzer chooses a new seed for each run.
      - run: tests/fuzz/run.sh --seconds 300
      - uses: actions/cache/save@v6
        if: ${{ !cancelled() }}
        with:
          path: build/fuzz/found
          key: ${{ steps.corpus.outputs.cache-primary-key }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: failing-inputs
          path: build/fuzz/found/*-*
