#!/bin/sh
# Runs the daemon as a user without privileges. Arguments are its flags.
# As root, it first gives that user the volume, /dev/kvm, the secret files and the cgroup.
set -eu
umask 077
data=$TEMPLATECENTER_DATA_DIR
as_daemon=

say() { echo "templatecenter-entrypoint: $*" >&2; }

# Keeps the groups that the container was given, such as a pod's fsGroup, except root's. The
# device has the number of the host's group kvm, which differs between hosts.
choose_groups() {
  groups=$(
    {
      id -G | tr ' ' '\n'
      [ ! -e /dev/kvm ] || stat -c %g /dev/kvm
    } | grep -vx 0 | sort -un | paste -sd,
  )
  as_daemon="setpriv --reuid=templatecenter --regid=templatecenter --no-new-privs"
  as_daemon="$as_daemon $([ -z "$groups" ] && echo --clear-groups || echo "--groups=$groups")"
}

# A pod's fsGroup has made the volume writable already. After a change of its mode, the kubelet
# would go through all files at the next start.
give_volume() {
  ! $as_daemon test -w "$data" || return 0
  chown templatecenter: "$data"
  $as_daemon chmod 750 "$data"
}

lacks_kvm() { [ -e /dev/kvm ] && ! $as_daemon test -r /dev/kvm -a -w /dev/kvm; }

# For hosts on which only root may use the device. A mount of the host's own file stays as it is.
give_kvm() {
  lacks_kvm && [ "$(findmnt -rno FSTYPE,TARGET -T /dev/kvm | tail -n1)" = "tmpfs /dev" ] || return 0
  chgrp templatecenter /dev/kvm && chmod g+rw /dev/kvm || true
}

# Replaces the copy $2 of the file $1 in one step, if they differ.
copy_secret() {
  cmp -s "$1" "$2" || { install -m 440 -g templatecenter "$1" "$2.new" && mv -f "$2.new" "$2"; }
}

# The daemon gets a copy in memory of each configured file that it may not read. The copies follow
# their files, because a secret can be replaced while the container runs.
give_secrets() {
  copies=
  for name in $(env | sed -n 's/^\(TEMPLATECENTER_[A-Z_]*_FILE\)=..*/\1/p'); do
    file=$(printenv "$name") || continue
    [ -f "$file" ] && ! $as_daemon test -r "$file" || continue
    [ -n "$copies" ] || { copies=$(mktemp -d /dev/shm/secrets.XXXXXX) && chmod 755 "$copies"; }
    copy_secret "$file" "$copies/$name"
    # The outer shell ends at once, so that the loop is no child of the daemon.
    (while sleep 2; do [ ! -f "$file" ] || copy_secret "$file" "$copies/$name" || true; done &)
    export "$name=$copies/$name"
  done
}

# Only a privileged container can write its cgroup. The kubelet sets memory.oom.group, with which
# the kernel kills all processes instead of one. In a cgroup that belongs to the daemon's user, each
# VM gets a cgroup of its own.
give_cgroup() {
  cgroup=/sys/fs/cgroup$(sed -n 's/^0:://p' /proc/self/cgroup)
  { [ -f "$cgroup/memory.oom.group" ] && echo 0 >"$cgroup/memory.oom.group"; } 2>/dev/null || return 0
  (cd "$cgroup" && chown templatecenter: . cgroup.procs cgroup.subtree_control cgroup.threads)
  # The kubelet may have given the container a score that leaves no room for the VMs' higher one.
  [ "$(cat /proc/self/oom_score_adj)" -le 500 ] || echo 500 >/proc/self/oom_score_adj || true
}

if [ "$(id -u)" = 0 ]; then
  choose_groups
  give_volume
  give_kvm
  give_secrets
  give_cgroup
elif [ ! -w "$data" ]; then
  say "user $(id -u) cannot write $data: set the pod's fsGroup, or start the container as root"
  exit 78
fi
if lacks_kvm; then
  say "the daemon's user cannot open /dev/kvm ($(stat -c 'group %g, mode %a' /dev/kvm)):" \
    "pass it as a device, and give the container that group or start it as root"
fi

export HOME="$data" TEMPLATECENTER_LISTEN="${TEMPLATECENTER_LISTEN:-0.0.0.0:7330}"
# A container's own address is private: whoever publishes the port decides who reaches it.
export TEMPLATECENTER_ALLOW_PLAIN_HTTP="${TEMPLATECENTER_ALLOW_PLAIN_HTTP:-true}"
if [ -z "${TEMPLATECENTER_API_TOKEN_FILE:-}" ]; then
  export TEMPLATECENTER_API_TOKEN_FILE="$data/api-token"
  $as_daemon sh -c '[ -s "$0" ] || od -An -tx1 -N32 /dev/urandom | tr -d " \n" >"$0"' "$data/api-token"
fi
exec $as_daemon templatecenter daemon "$@"
