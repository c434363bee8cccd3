#!/bin/sh
# Prepares the volume, and runs the daemon as a user without privileges. Arguments are its flags.
set -eu
umask 027
data=$TEMPLATECENTER_DATA_DIR
as_daemon=
if [ "$(id -u)" = 0 ]; then
  chown templatecenter: "$data"
  chmod 750 "$data"
  # The device has the number of the host's group kvm, which differs between hosts.
  groups=--clear-groups
  [ ! -e /dev/kvm ] || groups=--groups=$(stat -c %g /dev/kvm)
  as_daemon="setpriv --reuid=templatecenter --regid=templatecenter $groups --no-new-privs"
fi
export HOME="$data" TEMPLATECENTER_LISTEN="${TEMPLATECENTER_LISTEN:-0.0.0.0:7330}"
if [ -z "${TEMPLATECENTER_API_TOKEN_FILE:-}" ]; then
  export TEMPLATECENTER_API_TOKEN_FILE="$data/api-token"
  $as_daemon sh -c '[ -s "$0" ] || od -An -tx1 -N32 /dev/urandom | tr -d " \n" >"$0"' "$data/api-token"
fi
exec $as_daemon templatecenter daemon "$@"
