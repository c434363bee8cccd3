/**
 * The script with which a guest begins: process 1 of the initial root, for busybox. It prepares
 * disk, network and the files that are the sandbox's own, and then becomes the agent, which starts
 * the command in the image's root. The image's files are not changed, except that missing mount
 * points are created.
 */
import { AGENT_PORT } from "./guest-agent.ts";
import { MODULE_LOADER } from "./guest-modules.ts";

/** Process 1 writes this when a trial boot has reached it. */
export const TRIAL_MARK = "templatecenter: trial guest runs";

/** The modules of every boot, in load order: each needs the ones before it. */
export const GUEST_MODULES = [
  "virtio_ring",
  "virtio",
  "virtio_mmio",
  "virtio_blk",
  "failover",
  "net_failover",
  "virtio_net",
  "virtio-rng",
  "virtio_console",
] as const;

/** Files of the image over which the sandbox's own ones are mounted, as container engines do. */
export const IDENTITY_FILES = ["hostname", "hosts", "resolv.conf", "machine-id"] as const;

export const INIT_SCRIPT = `#!/bin/busybox sh
/bin/busybox --install -s /bin
export PATH=/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev
case " $(cat /proc/cmdline) " in
*" templatecenter.trial "*) echo "${TRIAL_MARK}"; poweroff -f ;;
esac
for module in ${GUEST_MODULES.join(" ")}; do
  [ ! -f /modules/$module.ko ] || insmod /modules/$module.ko
done
# The initial root takes the guest's memory.
rm -f /modules/*.ko
echo /${MODULE_LOADER} > /proc/sys/kernel/modprobe
# Programs look for this one in /proc/filesystems, which loads nothing.
/${MODULE_LOADER} binfmt_misc
# Reports free memory to the host. By default only whole blocks of 2 MiB count, and a dropped
# cache of files leaves few of those: 3 stands for 32 KiB. Loading the module sets the default.
/${MODULE_LOADER} virtio_balloon &&
  echo 3 > /sys/module/page_reporting/parameters/page_reporting_order
hostname sandbox
ip link set lo up
# Container engines allow both to every user.
echo 0 > /proc/sys/net/ipv4/ip_unprivileged_port_start
echo "0 2147483647" > /proc/sys/net/ipv4/ping_group_range
# The defaults follow the size of the memory, and are too low for file watchers and servers.
echo 1048576 > /proc/sys/fs/inotify/max_user_watches
echo 8192 > /proc/sys/fs/inotify/max_user_instances
echo 65536 > /proc/sys/fs/inotify/max_queued_events
echo 1048576 > /proc/sys/fs/file-max
# By default no program may reserve more than there is memory, which V8 does even on a small guest.
echo 1 > /proc/sys/vm/overcommit_memory
# Regular work that would wake an idle guest, and its host, several times a second.
echo 0 > /proc/sys/vm/compaction_proactiveness
echo 3600 > /proc/sys/vm/stat_interval
n=0
until [ -e /dev/vda ] || [ $n -ge 500 ]; do n=$((n + 1)); usleep 10000; done
mount -t ext4 -o rw,noatime,discard /dev/vda /image || {
  echo "templatecenter: the root filesystem does not mount"
  poweroff -f
}
for dir in proc sys dev etc; do [ -d /image/$dir ] || mkdir -p /image/$dir; done
[ -e /image/tmp ] || mkdir -m 1777 /image/tmp
mount -t sysfs sys /image/sys
mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 /image/sys/fs/cgroup
mount -o bind /dev /image/dev
mkdir -p /dev/pts /dev/shm /dev/mqueue /dev/net
mount -t devpts -o gid=5,mode=620,ptmxmode=666 devpts /image/dev/pts
mount -t tmpfs -o mode=1777 shm /image/dev/shm
mount -t mqueue -o nosuid,nodev,noexec mqueue /image/dev/mqueue
# Opening one of these loads its module. A driver that is built in has made its own node.
for node in fuse:229 net/tun:200 loop-control:237 autofs:235; do
  [ -e /dev/\${node%:*} ] || mknod -m 600 /dev/\${node%:*} c 10 \${node#*:}
done
chmod 666 /dev/fuse /dev/net/tun
for link in fd:/proc/self/fd stdin:fd/0 stdout:fd/1 stderr:fd/2; do
  ln -sf \${link#*:} /dev/\${link%%:*}
done
mkdir /identity
for name in ${IDENTITY_FILES.join(" ")}; do
  file=/image/etc/$name
  : > /identity/$name
  # A link may lead to a file that exists only on the image's former host.
  [ ! -L $file ] || rm $file
  [ -f $file ] || : > $file
  mount -o bind /identity/$name $file
done
n=0
until [ -e /sys/class/net/eth0 ] || [ $n -ge 100 ]; do n=$((n + 1)); usleep 10000; done
ip link set eth0 up && ip addr add 10.0.2.15/24 dev eth0 && ip route add default via 10.0.2.2
n=0
agent=
until [ -n "$agent" ] || [ $n -ge 200 ]; do
  for port in /sys/class/virtio-ports/*; do
    [ "$(cat $port/name 2>/dev/null)" != "${AGENT_PORT}" ] || agent=/dev/\${port##*/}
  done
  [ -n "$agent" ] || usleep 10000
  n=$((n + 1))
done
ulimit -n 1048576
ulimit -u unlimited
exec /agent $agent /image
`;
