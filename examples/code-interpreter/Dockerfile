# The template for `runCode` of E2B's code interpreter SDKs, with Python:
#   templatecenter tpl build examples/code-interpreter --name code-interpreter-v1 --cpu 1000 --memory 1g
ARG BASE=docker.io/library/debian:12-slim
FROM $BASE
# With python3-munkres, matplotlib needs neither SciPy nor a compiler.
RUN apt-get update && \
    DEBIAN_FRONTEND=noninteractive apt-get install -y --no-install-recommends \
      ca-certificates curl python-is-python3 python3-ipykernel python3-matplotlib python3-munkres \
      python3-pandas python3-pip sudo && \
    rm -rf /var/lib/apt/lists/*
RUN useradd --create-home --shell /bin/bash user && \
    echo 'user ALL=(ALL) NOPASSWD: ALL' > /etc/sudoers.d/user
COPY *.py /opt/interpreter/
# A sandbox is disposable, so pip may install beside Debian's packages.
ENV LANG=C.UTF-8 PIP_BREAK_SYSTEM_PACKAGES=1
# With false, everybody who reaches port 49999 may run code, as CubeSandbox's SDKs expect.
ARG NEEDS_TOKEN=true
ENV INTERPRETER_NEEDS_TOKEN=$NEEDS_TOKEN
USER user
WORKDIR /home/user
# The server responds once its first kernel is ready, so every sandbox begins with that kernel.
HEALTHCHECK --start-period=5m CMD curl -f http://localhost:49999/health
CMD ["python3", "/opt/interpreter/server.py"]
