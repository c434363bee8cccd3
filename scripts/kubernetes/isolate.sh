#!/bin/sh
# Is process 1 of the test's namespaces. A kubelet expects to own its machine, so this script leaves
# it nothing to write except the test's folder, cgroups and network.
# isolate.sh FOLDER COMMAND...; FOLDER/cgroups has a line `MOUNT_POINT CGROUP` for each hierarchy.
set -eu
work=$1
shift
mount --bind "$work" "$work"
cd "$work"
mkdir cgroup dev kubelet lib lib-work log sysctl tmp

findmnt --list --noheadings --output TARGET | while read -r point; do
  case $point in
  /proc | /dev | /dev/* | /run/* | /sys | /sys/* | "$work") ;;
  # The list also has mounts that others hide.
  *) ! mountpoint -q "$point" || mount -o remount,bind,ro "$point" ;;
  esac
done

# The test's cgroups become the only visible ones.
while read -r point cgroup; do
  mkdir -p "cgroup$point"
  mount --bind "$cgroup" "cgroup$point"
done <cgroups
umount --lazy /sys
mount -t sysfs -o ro sysfs /sys
grep -q '^/sys/fs/cgroup ' cgroups || mount -t tmpfs cgroups /sys/fs/cgroup
while read -r point cgroup; do
  mkdir -p "$point"
  mount --no-mtab --move "cgroup$point" "$point"
done <cgroups

# Only the settings in net belong to a namespace. The kubelet refuses to start unless it reads these
# values, so it reads them from files.
mount --bind /proc/sys/net /proc/sys/net
mount --rbind /proc/sys /proc/sys
mount -o remount,bind,ro /proc/sys
for setting in vm/overcommit_memory=1 vm/panic_on_oom=0 kernel/panic=10 kernel/panic_on_oops=1 \
  kernel/keys/root_maxkeys=1000000 kernel/keys/root_maxbytes=25000000; do
  file=sysctl/$(basename "${setting%=*}")
  echo "${setting#*=}" >"$file"
  mount --bind "$file" "/proc/sys/${setting%=*}"
done

# A privileged pod gets every device of /dev.
mount -t tmpfs -o mode=755 dev dev
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
cp -a /dev/null dev/kmsg
# As on hosts that give the device to a group. Without KVM, another device has its place.
if [ -c /dev/kvm ]; then cp -a /dev/kvm dev/kvm; else cp -a /dev/null dev/kvm; fi
chown 0:977 dev/kvm
chmod 660 dev/kvm
mkdir dev/pts dev/shm
mount -t devpts -o newinstance,ptmxmode=666 devpts dev/pts
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
mount --no-mtab --move dev /dev

# Programs have these paths built in. The new /run also hides the host's sockets.
mount -t tmpfs run /run
mount -t overlay -o "lowerdir=/var/lib,upperdir=$work/lib,workdir=$work/lib-work" lib /var/lib
mkdir -p /var/lib/kubelet
mount --bind kubelet /var/lib/kubelet
mount --bind log /var/log
mount --make-rshared /

# With cgroup v2, a cgroup that gives controllers to its children can have no processes.
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
  mkdir /sys/fs/cgroup/node
  echo 1 >/sys/fs/cgroup/node/cgroup.procs
  sed 's/[^ ]*/+&/g' /sys/fs/cgroup/cgroup.controllers >/sys/fs/cgroup/cgroup.subtree_control
fi

hostname node
export TMPDIR="$work/tmp"
# The shell stays, to collect orphans.
setpriv --bounding-set=-sys_module,-sys_time,-sys_boot,-sys_rawio,-mac_admin "$@" &
wait $!
