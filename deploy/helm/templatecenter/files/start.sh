#!/bin/sh
# Starts the daemon. config.toml lets the first three pods found a cluster. Fewer replicas need a
# shorter list, which is decided here so that scaling, also by kubectl, changes no pod.
set -eu
flags=
if [ ! -e "$TEMPLATECENTER_DATA_DIR/cluster.json" ]; then
  flags=$(node /etc/templatecenter/founders.mjs print)
  # The outer shell ends at once, so that this program is no child of the daemon.
  (node /etc/templatecenter/founders.mjs watch "$flags" &)
fi
exec templatecenter-entrypoint $flags
