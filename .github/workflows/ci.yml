name: CI

on:
  push:
    branches: [main]
    tags: ["v[0-9]*"]
  pull_request:

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  test:
    name: Test on Debian ${{ matrix.debian }}
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      fail-fast: false
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      # Some tests create namespaces and mount file systems. Others kill servers, whose children --init then reaps.
      options: --privileged --init --tmpfs /dev/shm:exec,size=8g
    steps:
      - name: Install Git
        run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates git
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The workspace belongs to the runner's user, but the container runs as root.
      - run: git config --global --add safe.directory "$GITHUB_WORKSPACE"
      - run: .ci/run

  version:
    name: Check that the tag matches the project version
    if: github.ref_type == 'tag'
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: grep -F "project(oncegate VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt

  package:
    name: Build the package for Debian ${{ matrix.debian }}
    if: github.ref_type == 'tag'
    needs: [test, version]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    strategy:
      matrix:
        debian: [12, 13]
    container: debian:${{ matrix.debian }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the package
        run: |
          deploy/package/optimize.sh
          cd build/optimized
          cpack -G DEB
      - name: Check the package
        run: apt-get install -y -q ./build/optimized/oncegate_*.deb && oncegate --version
      - uses: actions/upload-artifact@v4
        with:
          name: oncegate-${{ github.ref_name }}-debian-${{ matrix.debian }}
          path: build/optimized/oncegate_*.deb
          if-no-files-found: error

  image:
    name: Build the image
    if: github.ref_type == 'tag'
    needs: [test, version]
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build and check the image
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg "VERSION=$version" --build-arg "REVISION=$GITHUB_SHA" -t "oncegate:$version" .
          docker run --rm "oncegate:$version" --version
          docker save -o oncegate-image.tar "oncegate:$version"
      - uses: actions/upload-artifact@v4
        with:
          name: oncegate-${{ github.ref_name }}-image
          path: oncegate-image.tar
          if-no-files-found: error
