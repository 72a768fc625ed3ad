# Publishes a release for each version tag: the archives, the Debian packages, the multi-platform image and the chart,
# with checksums, SBOMs and provenance attestations. This workflow passes actionlint, but it has never run.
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
    runs-on: ubuntu-26.04
    timeout-minutes: 5
    outputs:
      image: ${{ steps.name.outputs.image }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: grep -F "project(oncegate VERSION ${GITHUB_REF_NAME#v} " CMakeLists.txt
      # An image name must be lowercase.
      - id: name
        run: echo "image=ghcr.io/${GITHUB_REPOSITORY,,}" >>"$GITHUB_OUTPUT"

  attestations:
    name: Check that the repository can store attestations
    needs: version
    runs-on: ubuntu-26.04
    timeout-minutes: 5
    permissions:
      contents: read
      id-token: write
      attestations: write
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      # A private repository needs GitHub Enterprise Cloud for attestations. Without this trial, its release would stop
      # after it has pushed the images.
      - if: github.event.repository.private
        uses: actions/attest@v4
        with:
          subject-path: CMakeLists.txt

  citus:
    name: Check that the SQL was verified on Citus
    needs: version
    runs-on: ubuntu-26.04
    timeout-minutes: 30
    container:
      image: debian:12
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      - run: tests/run.sh --step citus-verified

  test:
    needs: [version, attestations, citus]
    uses: ./.github/workflows/ci.yml

  package:
    name: Build the package for Debian ${{ matrix.debian }}
    needs: test
    runs-on: ubuntu-26.04
    timeout-minutes: 60
    strategy:
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      # The archive's test reads the memory map of another user's process.
      options: --cap-add=SYS_PTRACE
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      # The archive contains this system's libraries, so they need the latest security updates.
      - run: apt-get update -q && DEBIAN_FRONTEND=noninteractive apt-get upgrade -y -q
      - run: deploy/package/optimize.sh
      - name: Build and check the package
        run: |
          source deploy/debian.sh
          (cd build/optimized && cpack -G DEB)
          package=build/dist/oncegate_${GITHUB_REF_NAME#v}_debian${{ matrix.debian }}_amd64.deb
          install -D -m 644 build/optimized/oncegate_*.deb "$package"
          apt-get install -y -q "./$package"
          oncegate --version
          deploy/check-hardening.sh "$(command -v oncegate)"
          deploy/sbom.sh build/optimized/src/oncegate >"${package%.deb}.cdx.json"
      - name: Build and test the archive
        if: matrix.debian == 12
        run: |
          deploy/package/archive.sh build/optimized/src/oncegate build/dist
          apt-get install -y -q --no-install-recommends dnsmasq-base python3-yaml python3-h2 \
            python3-pytest{,-xdist,-timeout}
          ONCEGATE_BIN=build/optimized/src/oncegate python3 -B -m pytest -m full tests/deploy/archive_test.py \
            --junitxml=build/archive.xml
          grep -q 'skipped="0"' build/archive.xml
      - uses: actions/upload-artifact@v7
        with:
          name: debian-${{ matrix.debian }}
          path: build/dist
          if-no-files-found: error

  package-arm64:
    name: Cross-compile the arm64 package for Debian ${{ matrix.debian }}
    needs: test
    runs-on: ubuntu-26.04
    timeout-minutes: 90
    strategy:
      matrix:
        debian: [12, 13]
    container:
      image: debian:${{ matrix.debian }}
      options: --init
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: ./.github/actions/micromamba
      - name: Build and test the package and the archive
        run: |
          tests/platforms/arm64.sh
          install -D -m 644 build/arm64/dist/*.deb \
              "build/dist/oncegate_${GITHUB_REF_NAME#v}_debian${{ matrix.debian }}_arm64.deb"
      - if: matrix.debian == 12
        run: cp build/arm64/dist/*.tar.gz build/dist
      - uses: actions/upload-artifact@v7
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
          - { architecture: amd64, runner: ubuntu-26.04 }
          - { architecture: arm64, runner: ubuntu-26.04-arm }
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build and check the image
        id: build
        run: |
          version=${GITHUB_REF_NAME#v}
          docker build --build-arg OPTIMIZE=yes --build-arg "VERSION=$version" --build-arg "REVISION=$GITHUB_SHA" \
              -t "oncegate:$version" .
          docker run --rm "oncegate:$version" --version
          docker run --rm --entrypoint cat "oncegate:$version" /usr/local/bin/oncegate >"$RUNNER_TEMP/oncegate"
          deploy/check-hardening.sh "$RUNNER_TEMP/oncegate"
          docker save "oncegate:$version" | gzip -n >"oncegate-$version-image-${{ matrix.architecture }}.tar.gz"
          echo "version=$version" >>"$GITHUB_OUTPUT"
      # deploy/sbom.sh would omit the packages of the base image.
      - uses: anchore/sbom-action@dfcb83b97731532d72be422cbc51ee64adb6fd56 # v0.24.4
        with:
          image: oncegate:${{ steps.build.outputs.version }}
          format: cyclonedx-json
          output-file: oncegate-image-${{ matrix.architecture }}.cdx.json
          upload-artifact: false
          upload-release-assets: false
      - uses: actions/upload-artifact@v7
        with:
          name: image-${{ matrix.architecture }}
          path: oncegate-*
          if-no-files-found: error

  push-image:
    name: Push the image for ${{ matrix.architecture }}
    # Nothing is published until every build has succeeded.
    needs: [version, package, package-arm64, image]
    runs-on: ubuntu-26.04
    timeout-minutes: 15
    strategy:
      matrix:
        architecture: [amd64, arm64]
    permissions:
      contents: read
      packages: write
      id-token: write
      attestations: write
      artifact-metadata: write
    env:
      IMAGE: ${{ needs.version.outputs.image }}
    steps:
      - uses: actions/download-artifact@v8
        with:
          name: image-${{ matrix.architecture }}
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the image
        id: image
        run: |
          version=${GITHUB_REF_NAME#v}
          tag=$IMAGE:$version-${{ matrix.architecture }}
          docker load --input "oncegate-$version-image-${{ matrix.architecture }}.tar.gz"
          docker tag "oncegate:$version" "$tag"
          docker push "$tag"
          digest=$(docker buildx imagetools inspect "$tag" --format '{{json .Manifest}}' | jq -er .digest)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          sbom-path: oncegate-image-${{ matrix.architecture }}.cdx.json
          push-to-registry: true

  publish:
    name: Publish the release
    needs: [version, push-image]
    runs-on: ubuntu-26.04
    timeout-minutes: 15
    permissions:
      contents: write
      packages: write
      id-token: write
      attestations: write
      artifact-metadata: write
    env:
      IMAGE: ${{ needs.version.outputs.image }}
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          merge-multiple: true
      # Helm also uses Docker's credentials.
      - uses: docker/login-action@v4
        with:
          registry: ghcr.io
          username: ${{ github.actor }}
          password: ${{ github.token }}
      - name: Push the multi-platform image
        id: image
        run: |
          tag=$IMAGE:${GITHUB_REF_NAME#v}
          docker buildx imagetools create --tag "$tag" "$tag-amd64" "$tag-arm64"
          digest=$(docker buildx imagetools inspect "$tag" --format '{{json .Manifest}}' | jq -er .digest)
          echo "digest=$digest" >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}
          subject-digest: ${{ steps.image.outputs.digest }}
          push-to-registry: true
      - name: Push the chart
        id: chart
        run: |
          version=${GITHUB_REF_NAME#v}
          sed -i "s|^  repository: oncegate$|  repository: $IMAGE|" deploy/helm/oncegate/values.yaml
          helm package deploy/helm/oncegate --version "$version" --app-version "$version"
          helm template "oncegate-$version.tgz" --kube-version 1.30.0 | grep -F "$IMAGE:$version"
          helm push "oncegate-$version.tgz" "oci://$IMAGE/charts" 2>&1 | tee push.log
          grep '^Digest: ' push.log | sed 's/^Digest: /digest=/' >>"$GITHUB_OUTPUT"
      - uses: actions/attest@v4
        with:
          subject-name: ${{ env.IMAGE }}/charts/oncegate
          subject-digest: ${{ steps.chart.outputs.digest }}
          push-to-registry: true
      - run: sha256sum oncegate* >SHA256SUMS
      - uses: actions/attest@v4
        with:
          subject-checksums: SHA256SUMS
      - name: Create the release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --verify-tag --title "Oncegate ${GITHUB_REF_NAME#v}" \
              --notes "CHANGELOG.md lists the changes, and deploy/docs/how-to/install.md describes the installation." \
              oncegate* SHA256SUMS
