# The program alone, built from source, on Debian 12's slim image. It runs without root, needs no shell, and works with a read-only root
# file system. No BuildKit feature is needed.
#
# The same sources, base and packages give the same files with the same times, SOURCE_DATE_EPOCH; those of folders and of the image itself are the
# engine's (BuildKit: rewrite-timestamp=true, buildah: --timestamp). To hold the base still, name its digest (--build-arg BASE=debian@sha256:...).
# With a folder mounted at /ccache (buildah build --volume DIR:/ccache) the compiler's work is kept.
ARG BASE=debian:bookworm-slim
ARG SOURCE_DATE_EPOCH=1767225600

FROM ${BASE} AS build
# The language is among what the compiler's cache tells builds apart by.
ENV LANG=C.UTF-8 CCACHE_DIR=/ccache CCACHE_BASEDIR=/src CCACHE_NOHASHDIR=1 CCACHE_MAXSIZE=0
WORKDIR /src
COPY deploy/debian.sh deploy/debian.sh
RUN bash -euc 'source deploy/debian.sh; install_build_packages ccache'
COPY CMakeLists.txt CMakePresets.json ./
COPY src src
RUN bash -euc 'source deploy/debian.sh; cmake --preset release; \
               cmake --build build/release --target oncegate -j "$(build_jobs)"; strip build/release/src/oncegate; \
               runtime_packages build/release/src/oncegate >packages'
ARG SOURCE_DATE_EPOCH
RUN touch --date="@$SOURCE_DATE_EPOCH" build/release/src/oncegate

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
COPY --from=build /src/build/release/src/oncegate /usr/local/bin/oncegate
COPY config/*.yaml /etc/oncegate/

ARG VERSION=0.1.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Oncegate" \
      org.opencontainers.image.description="An HTTP reverse proxy that makes retries safe" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"

# A container is reached from outside, so its loopback is of no use as an address to listen on. Large bodies pass through temporary files:
# they lie beside the records, so that nothing else needs to be writable.
ENV ONCEGATE_BIND=0.0.0.0:8080 TMPDIR=/var/lib/oncegate
# By number, so that an orchestrator can see that it is not root.
USER 10001:10001
WORKDIR /var/lib/oncegate
VOLUME /var/lib/oncegate
EXPOSE 8080
# Only whether the process lives: who restarts what is unhealthy must not do so because the store is away.
HEALTHCHECK --interval=10s --timeout=5s --start-period=10s --retries=3 CMD ["oncegate", "health", "--live"]
ENTRYPOINT ["oncegate"]
# Something to try. For real use mount a file of your own and name it: docker run ... oncegate serve -c /etc/oncegate/mine.yaml
CMD ["serve", "-c", "/etc/oncegate/quickstart.yaml"]
