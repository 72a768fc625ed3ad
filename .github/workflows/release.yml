# Publishes a release for each version tag: the archives, the Debian packages, the images and their checksums.
name: Release

on:
  push:
    tags: ["v[0-9]*"]

permissions:
  contents: read

defaults:
  run:
    shell: bash

jobs:
  version:
    name: Check that the tag matches the project version
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: grep -F "project(oncegate VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt

  test:
    needs: version
    uses: ./.github/workflows/ci.yml

  package:
    name: Build the package for Debian ${{ matrix.debian }}
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    strategy:
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      # The archive's test reads the memory map of another user's process.
      options: --cap-add=SYS_PTRACE
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      # The archive contains this system's libraries, so they need the latest security updates.
      - run: apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y -q
      - run: deploy/package/optimize.sh
      - name: Build and check the package
        run: |
          (cd build/optimized && cpack -G DEB)
          package=build/dist/oncegate_${GITHUB_REF_NAME#v}_debian${{ matrix.debian }}_amd64.deb
          install -D -m 644 build/optimized/oncegate_*.deb "$package"
          apt-get install -y -q "./$package"
          oncegate --version
      - name: Build and test the archive
        if: matrix.debian == 12
        run: |
          deploy/package/archive.sh build/optimized/src/oncegate build/dist
          apt-get install -y -q --no-install-recommends dnsmasq-base python3-yaml python3-h2 \
            python3-pytest{,-xdist,-timeout}
          ONCEGATE_BIN=build/optimized/src/oncegate python3 -B -m pytest -m full tests/deploy/archive_test.py \
            --junitxml=build/archive.xml
          grep -q 'skipped="0"' build/archive.xml
      - uses: actions/upload-artifact@v4
        with:
          name: debian-${{ matrix.debian }}
          path: build/dist
          if-no-files-found: error

  package-arm64:
    name: Cross-compile the arm64 package for Debian ${{ matrix.debian }}
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      options: --init
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build and test the package and the archive
        run: |
          tests/platforms/arm64.sh
          install -D -m 644 build/arm64/dist/*.deb \
              "build/dist/oncegate_${GITHUB_REF_NAME#v}_debian${{ matrix.debian }}_arm64.deb"
      - if: matrix.debian == 12
        run: cp build/arm64/dist/*.tar.gz build/dist
      - uses: actions/upload-artifact@v4
        with:
          name: debian-${{ matrix.debian }}-arm64
          path: build/dist
          if-no-files-found: error

  image:
    name: Build the image for ${{ matrix.architecture }}
    needs: test
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    strategy:
      matrix:
        # Each image is built on its own architecture, because the training run executes the program.
        include:
          - { architecture: amd64, runner: ubuntu-24.04 }
          - { architecture: arm64, runner: ubuntu-24.04-arm }
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build and check the image
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg "VERSION=$version" --build-arg "REVISION=$GITHUB_SHA" -t "oncegate:$version" .
          docker run --rm "oncegate:$version" --version
          docker save "oncegate:$version" | gzip -n >"oncegate-$version-image-${{ matrix.architecture }}.tar.gz"
      - uses: actions/upload-artifact@v4
        with:
          name: image-${{ matrix.architecture }}
          path: oncegate-*-image-${{ matrix.architecture }}.tar.gz
          if-no-files-found: error

  publish:
    name: Publish the release
    needs: [package, package-arm64, image]
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          merge-multiple: true
      - run: sha256sum oncegate* >SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Oncegate ${GITHUB_REF_NAME#v}" \
              --notes "CHANGELOG.md lists the changes, and deploy/docs/how-to/install.md describes the installation." \
              oncegate* SHA256SUMS
