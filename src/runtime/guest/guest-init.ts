/**
 * The script with which a guest begins: process 1 of the initial root, for busybox. It prepares
 * devices, network and the files that are the sandbox's own, and then becomes the agent, which
 * mounts the image and starts the command there.
 */
import { AGENT_PORT } from "./guest-agent.ts";
import { MODULE_LOADER } from "./guest-modules.ts";

/** Process 1 writes this when a trial boot has reached it. */
export const TRIAL_MARK = "templatecenter: trial guest runs";

/**
 * On the kernel's command line: the guest leaves its disk alone, to be saved as a base snapshot.
 */
export const BASE_PARAMETER = "templatecenter.base";
/** On the kernel's command line of a guest with offline memory: the MiB of its whole machine. */
export const MAX_MEMORY_PARAMETER = "templatecenter.max_mib";
/** On the kernel's command line of a guest whose range is not the default: as in 10.0.9.0/24. */
export const SUBNET_PARAMETER = "templatecenter.subnet";

/** On the kernel's command line of a guest that has to measure the frequency of its APIC timer. */
export const TIMER_PARAMETER = "templatecenter.check_timer";
export const TIMER_MARK = "templatecenter: the kernel has measured its timer wrongly";
/** The kernel's factor from nanoseconds to the ticks of QEMU's timer: 2^32 × 62.5 MHz / 1 GHz. */
const TIMER_FACTOR = 2 ** 28;

/** Reports a missing or wrong timer, and then waits for the host (see vm/guests/boot-retry.ts). */
export const TIMER_CHECK = `read -r parameters < /proc/cmdline
case " $parameters " in
*" ${TIMER_PARAMETER} "*)
  set -- $(grep -m 1 ' mult:' /proc/timer_list || echo mult: 0)
  if [ $2 -lt ${TIMER_FACTOR / 2} ] || [ $2 -gt ${TIMER_FACTOR * 1.25} ]; then
    echo "${TIMER_MARK}"
    read -r line
    # A guest without any timer hangs here, and is never saved.
    usleep 10000
  fi ;;
esac`;

/** What every boot needs, built in or as modules. */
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
  "ext4",
] as const;

/** Lists this kernel's modules of every boot with their dependencies, in load order. */
export const MODULE_ORDER_FILE = "modules/order";

/** A replay runs this in whatever initial root is installed, which may lack that file. */
export const LOAD_MODULES = `modules="${GUEST_MODULES.join(" ")}"
[ ! -f /${MODULE_ORDER_FILE} ] || read -r modules < /${MODULE_ORDER_FILE}
for module in $modules; do
  [ ! -f /modules/$module.ko ] || insmod /modules/$module.ko
done`;

/** Files of the image over which agent/root.c mounts the sandbox's own, as container engines do. */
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
${TIMER_CHECK}
${LOAD_MODULES}
# The initial root takes the guest's memory.
rm -f /modules/*.ko
echo /${MODULE_LOADER} > /proc/sys/kernel/modprobe
# Programs look for this one in /proc/filesystems, which loads nothing.
/${MODULE_LOADER} binfmt_misc
# Reports free memory to the host. By default only whole blocks of 2 MiB count, and a dropped
# cache of files leaves few of those: 3 stands for 32 KiB. Loading the module sets the default.
# The loader fails if the driver is built in.
/${MODULE_LOADER} virtio_balloon
order=/sys/module/page_reporting/parameters/page_reporting_order
[ ! -e $order ] || echo 3 > $order
# Free pages in the lists of single processors are not reported, and since Linux 6.7 those lists
# grow to an eighth of the memory.
echo 256 > /proc/sys/vm/percpu_pagelist_high_fraction
# The host finds unused files by the size of the inactive list. With generations of pages, that
# size would include the files that programs read repeatedly.
generations=/sys/kernel/mm/lru_gen/enabled
[ ! -e $generations ] || echo n > $generations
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
drive=
prefix=10.0.2
for word in $(cat /proc/cmdline); do
  case $word in
  ${BASE_PARAMETER})
    drive=$(basename $(readlink /sys/block/vda/device))
    echo $drive > /sys/bus/virtio/drivers/virtio_blk/unbind ;;
  ${SUBNET_PARAMETER}=*)
    prefix=\${word#*=}
    prefix=\${prefix%.*} ;;
  ${MAX_MEMORY_PARAMETER}=*)
    # The kernel has derived these limits from the memory that it has booted with.
    mib=\${word#*=}
    echo $((mib * 8)) > /proc/sys/kernel/threads-max
    ulimit -i $((mib * 4))
    for file in /proc/sys/user/max_*_namespaces; do echo $((mib * 4)) > $file; done
    echo $((mib * 220)) > /proc/sys/fs/epoll/max_user_watches
    echo $((mib * 12)) $((mib * 16)) $((mib * 24)) > /proc/sys/net/ipv4/tcp_mem
    echo $((mib * 24)) $((mib * 32)) $((mib * 48)) > /proc/sys/net/ipv4/udp_mem
    echo 4096 131072 6291456 > /proc/sys/net/ipv4/tcp_rmem
    echo 4096 16384 4194304 > /proc/sys/net/ipv4/tcp_wmem ;;
  esac
done
mount -t cgroup2 -o nosuid,nodev,noexec cgroup2 /sys/fs/cgroup
mkdir -p /dev/pts /dev/shm /dev/mqueue /dev/net
mount -t devpts -o gid=5,mode=620,ptmxmode=666 devpts /dev/pts
mount -t tmpfs -o mode=1777 shm /dev/shm
mount -t mqueue -o nosuid,nodev,noexec mqueue /dev/mqueue
# Opening one of these loads its module. A driver that is built in has made its own node.
for node in fuse:229 net/tun:200 loop-control:237 autofs:235; do
  [ -e /dev/\${node%:*} ] || mknod -m 600 /dev/\${node%:*} c 10 \${node#*:}
done
chmod 666 /dev/fuse /dev/net/tun
for link in fd:/proc/self/fd stdin:fd/0 stdout:fd/1 stderr:fd/2; do
  ln -sf \${link#*:} /dev/\${link%%:*}
done
mkdir /identity
for name in ${IDENTITY_FILES.join(" ")}; do : > /identity/$name; done
n=0
until [ -e /sys/class/net/eth0 ] || [ $n -ge 100 ]; do n=$((n + 1)); usleep 10000; done
# The host's end has TCP windows of 64 KiB, which hold two such packets. None leaves the host.
ip link set eth0 mtu 32040
ip link set eth0 up && ip addr add $prefix.15/24 dev eth0 && ip route add default via $prefix.2
n=0
agent=
until [ -n "$agent" ] || [ $n -ge 200 ]; do
  for port in /sys/class/virtio-ports/*; do
    [ "$(cat $port/name 2>/dev/null)" != "${AGENT_PORT}" ] || agent=/dev/\${port##*/}
  done
  [ -n "$agent" ] || usleep 10000
  n=$((n + 1))
done
# A repeated boot has written all of the kernel's messages to the console.
case $parameters in *loglevel=7*) echo 4 > /proc/sys/kernel/printk ;; esac
ulimit -n 1048576
ulimit -u unlimited
exec /agent $agent /image $drive
`;
