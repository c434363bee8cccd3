/*
 * Limits a guest's flows. QEMU opens a socket of the host for each, and keeps those of UDP for
 * minutes. The kernel does the counting: each kind of socket has its own range of descriptors, and
 * the rest stays free for the files with which QEMU saves the guest.
 */
#define _GNU_SOURCE
#include "flows.h"
#include <errno.h>
#include <fcntl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int open_flow(int domain, int type, int protocol) {
  struct rlimit files;
  int fd = syscall(SYS_socket, domain, type, protocol);
  if (fd < 0 || syscall(SYS_prlimit64, 0, RLIMIT_NOFILE, 0, &files)) return fd;
  int is_stream = (type & ~(SOCK_CLOEXEC | SOCK_NONBLOCK)) == SOCK_STREAM;
  if (is_stream && fd < files.rlim_cur / 2) return fd;
  int kept = is_stream ? -1 : syscall(SYS_fcntl, fd, F_DUPFD_CLOEXEC, files.rlim_cur - files.rlim_cur / 8);
  close(fd);
  if (kept < 0) errno = EMFILE;
  return kept;
}
