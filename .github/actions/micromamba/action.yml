name: Install micromamba
description: The scripts use micromamba to download GCC, CMake, Node.js and test tools that Debian lacks.
runs:
  using: composite
  steps:
    - run: apt-get update -q && apt-get install -y -q --no-install-recommends ca-certificates
      shell: bash
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
        generate-run-shell: false
