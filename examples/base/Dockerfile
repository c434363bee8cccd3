# The template that E2B's SDKs start when they are given no name:
#   templatecenter tpl build examples/base --name base --cpu 1000 --memory 512m
ARG BASE=docker.io/library/debian:12-slim
FROM $BASE
RUN apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      ca-certificates curl git procps python-is-python3 python3-pip sudo && \
    rm -rf /var/lib/apt/lists/*
RUN useradd --create-home --shell /bin/bash user && \
    echo 'user ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/user
# A sandbox is disposable, so pip may install beside Debian's packages.
ENV LANG=C.UTF-8 PIP_BREAK_SYSTEM_PACKAGES=1
USER user
CMD ["bash"]
