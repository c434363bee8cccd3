# The daemon with QEMU and the guest's files, for the architecture of the base image.
# The context is the root of the repository: docker build -f container/Dockerfile .
# BASE is a Debian image with Node.js 26 or newer and npm on the PATH.
ARG BASE=docker.io/library/node:26-trixie-slim

FROM $BASE AS package
COPY . /source
WORKDIR /source
RUN npm pack --silent && npm install --global --prefix /opt/templatecenter ./templatecenter-*.tgz

FROM $BASE
COPY --from=package /opt/templatecenter /usr/local
ENV TEMPLATECENTER_DATA_DIR=/var/lib/templatecenter \
    TEMPLATECENTER_GUEST_DIR=/usr/local/share/templatecenter/guest
RUN apt-get update -qq \
 && qemu=$([ "$(dpkg --print-architecture)" = arm64 ] && echo arm || echo x86) \
 && apt-get install -y -qq --no-install-recommends busybox-static ca-certificates tini "qemu-system-$qemu" \
 && templatecenter guest install \
 && groupadd --system --gid 733 templatecenter \
 && useradd --system --uid 733 --gid 733 --home-dir "$TEMPLATECENTER_DATA_DIR" templatecenter \
 && install -d -o 733 -g 733 -m 750 "$TEMPLATECENTER_DATA_DIR" \
 && apt-get clean && rm -rf /var/lib/apt/lists/*
COPY container/entrypoint.sh /usr/local/bin/templatecenter-entrypoint
VOLUME /var/lib/templatecenter
EXPOSE 7330 7331 7341
# Guests end with their container. On this signal the daemon pauses them, as for a host's shutdown.
STOPSIGNAL SIGUSR2
HEALTHCHECK --start-period=2m CMD ["busybox", "wget", "-qO/dev/null", "http://127.0.0.1:7330/readyz"]
ENTRYPOINT ["tini", "--", "templatecenter-entrypoint"]
CMD []
