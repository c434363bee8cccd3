/*
 * Limits a guest's flows. QEMU opens a socket of the host for each, and keeps those of UDP for
 * minutes. The kernel does the counting: each kind of socket has its own range of descriptors, and
 * the rest stays free for the files with which QEMU saves the guest.
 */
#define _GNU_SOURCE
#include "flows.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdint.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/*
 * All guests and the host share one range of ports. Only a guest's first datagram sockets may use its
 * upper half, so that guests with many cannot use up all of it. The option needs Linux 6.3.
 */
enum { LOCAL_PORT_RANGE = 51, UNRESTRICTED_SOCKETS = 32, MIDDLE_OF_DEFAULT_RANGE = 46883 };

static void keep_to_lower_ports(int fd) {
  uint32_t range = (uint32_t)MIDDLE_OF_DEFAULT_RANGE << 16;
  syscall(SYS_setsockopt, fd, IPPROTO_IP, LOCAL_PORT_RANGE, &range, sizeof range);
}

/*
 * The guest's own probes end at QEMU, and NAT gateways of clouds drop a flow that is idle for four
 * minutes. The idle time is that of the daemon's connections.
 */
enum { KEEPALIVE_IDLE_S = 60 };

static int keep_alive(int fd) {
  syscall(SYS_setsockopt, fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){KEEPALIVE_IDLE_S}, sizeof(int));
  syscall(SYS_setsockopt, fd, SOL_SOCKET, SO_KEEPALIVE, &(int){1}, sizeof(int));
  return fd;
}

int open_flow(int domain, int type, int protocol) {
  struct rlimit files;
  int fd = syscall(SYS_socket, domain, type, protocol);
  if (fd < 0 || syscall(SYS_prlimit64, 0, RLIMIT_NOFILE, 0, &files)) return fd;
  int is_stream = (type & ~(SOCK_CLOEXEC | SOCK_NONBLOCK)) == SOCK_STREAM;
  if (is_stream && fd < files.rlim_cur / 2) return keep_alive(fd);
  long first = files.rlim_cur - files.rlim_cur / 8;
  int kept = is_stream ? -1 : syscall(SYS_fcntl, fd, F_DUPFD_CLOEXEC, first);
  close(fd);
  if (kept >= first + UNRESTRICTED_SOCKETS) keep_to_lower_ports(kept);
  if (kept < 0) errno = EMFILE;
  return kept;
}
