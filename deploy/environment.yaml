# The compiler and libraries from conda-forge. See "Build without apt or root" in docs/how-to/install.md.
channels: [conda-forge, nodefaults]
dependencies:
  - gxx_linux-64=16
  - cmake>=4.4
  - ninja
  - pkg-config
  - libboost-devel=1.91
  - openssl=3
  - cli11
  - fmt
  - spdlog>=1.15
  - jemalloc
  - libnghttp2
  - libpq
  - libsqlite
  - prometheus-cpp
  - re2
  - yaml-cpp
  - zlib
  - nodejs>=26  # npm downloads Chart.js.
