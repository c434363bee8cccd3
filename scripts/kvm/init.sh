#!/bin/sh
# Process 1 of the emulated host (see kvm.mjs): does what a distribution's boot does, then runs the
# part, by default as a user without privileges, with Ubuntu's restriction of ptrace.
export PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t devtmpfs dev /dev 2>/dev/null
mkdir -p /dev/pts /dev/shm
mount -t devpts pts /dev/pts
mount -t tmpfs -o mode=1777 shm /dev/shm
mount -t tmpfs -o mode=1777 tmp /tmp
mount -t tmpfs run /run
busybox ip link set lo up
# For the servers of network.mjs.
busybox ip addr add 198.51.100.7/32 dev lo
echo nameserver 198.51.100.7 >/etc/resolv.conf
echo 0 >/proc/sys/net/ipv4/ip_unprivileged_port_start
busybox hostname kvm-host
[ -e /dev/kvm ] || modprobe kvm_amd
chmod 666 /dev/kvm
echo 1 >/proc/sys/kernel/yama/ptrace_scope
[ ! -d /boot ] || chmod 644 /boot/vmlinuz-*
su "${PART_USER:-fleet}" -c "cd && node /opt/scripts/kvm/$PART.mjs"
sync
exec busybox poweroff -f
