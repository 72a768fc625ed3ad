# Builds Oncegate from source on the Debian 13 slim image. The container runs as a non-root user, needs no shell, and
# supports a read-only root file system. The build does not require BuildKit.
#
# Pass --build-arg OPTIMIZE=yes for profile-guided optimization, which compiles the program twice.
#
# The default build compiles the program once and is reproducible: given the same sources, images and packages, the
# files and their timestamps (SOURCE_DATE_EPOCH) are the same.
# To fix the timestamps of directories and of the image as well, use rewrite-timestamp=true (BuildKit) or --timestamp
# (buildah). To pin the base image, pass --build-arg BASE=debian@sha256:...
# To reuse compiler output across builds, mount a directory at /ccache (buildah build --volume DIR:/ccache).
ARG BASE=debian:trixie-slim
ARG MICROMAMBA=docker.io/mambaorg/micromamba:2
ARG SOURCE_DATE_EPOCH=1767225600

FROM ${MICROMAMBA} AS micromamba

FROM ${BASE} AS build
# Debian 13 has neither GCC 16 nor CMake 4.4, so debian.sh downloads them from conda-forge with this program.
COPY --from=micromamba /usr/bin/micromamba /usr/local/bin/
# LANG is fixed because it is part of the ccache key.
ENV LANG=C.UTF-8 CCACHE_DIR=/ccache CCACHE_BASEDIR=/src CCACHE_NOHASHDIR=1 CCACHE_MAXSIZE=0
WORKDIR /src
COPY deploy/debian.sh deploy/debian.sh
RUN bash -euc 'source deploy/debian.sh; install_build_packages ca-certificates ccache'
ARG OPTIMIZE=no
RUN bash -euc 'source deploy/debian.sh; if [ "$OPTIMIZE" != no ]; then install_training_packages; fi'
COPY CMakeLists.txt CMakePresets.json ./
COPY deploy/package/optimize.sh deploy/package/optimize.sh
COPY tests/__init__.py tests/__init__.py
COPY tests/bench tests/bench
COPY tests/harness tests/harness
COPY src src
RUN bash -euc 'source deploy/debian.sh; \
               if [ "$OPTIMIZE" != no ]; then preset=optimized; deploy/package/optimize.sh; \
               else preset=release; cmake --preset release; cmake --build build/release --target oncegate -j "$(build_jobs)"; \
               fi; \
               cmake --install "build/$preset" --component program --strip --prefix /program; \
               runtime_packages /program/bin/oncegate >packages'
ARG SOURCE_DATE_EPOCH
RUN find /program -exec touch --date="@$SOURCE_DATE_EPOCH" {} +

FROM ${BASE}
ARG SOURCE_DATE_EPOCH
COPY deploy/debian.sh /tmp/debian.sh
COPY --from=build /src/packages /tmp/packages
RUN bash -euc 'source /tmp/debian.sh; install_missing ca-certificates $(cat /tmp/packages); apt-get clean; \
               echo "oncegate:x:10001:10001::/var/lib/oncegate:/usr/sbin/nologin" >>/etc/passwd; echo "oncegate:x:10001:" >>/etc/group; \
               install -d -o 10001 -g 10001 -m 0700 /var/lib/oncegate; \
               rm -rf /tmp/debian.sh /tmp/packages /var/lib/apt/lists/* /var/log/* /var/cache/ldconfig/* /var/cache/debconf/*-old /var/lib/dpkg/*-old; \
               find /etc /usr /var -xdev -newermt "@$SOURCE_DATE_EPOCH" ! -path /etc/hosts ! -path /etc/resolv.conf ! -path /etc/hostname \
                   -exec touch --no-dereference --date="@$SOURCE_DATE_EPOCH" {} +'
COPY --from=build /program /usr/local
COPY config/*.yaml /etc/oncegate/

ARG VERSION=1.7.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Oncegate" \
      org.opencontainers.image.description="An HTTP reverse proxy that makes retries safe" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"

# Clients connect from outside the container, so the proxy listens on all interfaces. Large request bodies are spooled
# to the data directory, so no other path has to be writable. The SQLite store is there too: oncegate.db, or NAME.db if
# ONCEGATE_NAME is set.
ENV ONCEGATE_LISTEN=0.0.0.0:8080 TMPDIR=/var/lib/oncegate ONCEGATE_DB=/var/lib/oncegate/oncegate.db \
    XDG_STATE_HOME=/var/lib
# A numeric ID lets an orchestrator verify that the user is not root.
USER 10001:10001
WORKDIR /var/lib/oncegate
VOLUME /var/lib/oncegate
EXPOSE 8080
# The check tests only liveness, because a store outage must not cause the container to be restarted.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10s --retries=3 CMD ["oncegate", "health", "--live"]
ENTRYPOINT ["oncegate"]
# Set ONCEGATE_TO to the URL of the service. To use a file instead, mount it and run: serve -c /etc/oncegate/custom.yaml
CMD ["proxy"]
