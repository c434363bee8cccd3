/*
 * A library that is preloaded into QEMU. QEMU's user-mode network listens on forwarded ports with a
 * backlog of 1, which loses connections in a burst, and has no option for that. The library names
 * no C library, so it fits that of every host.
 */
#define _GNU_SOURCE
#include "port-mark.h"
#include <netinet/in.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The kernel lowers it to net.core.somaxconn. */
enum { BACKLOG = 4096 };

int listen(int fd, int backlog) {
  int mark = PORT_MARK;
  /* Fails for Unix sockets. A port never has the long backlog without the mark. */
  if (!setsockopt(fd, IPPROTO_IP, IP_TOS, &mark, sizeof mark)) backlog = BACKLOG;
  return syscall(SYS_listen, fd, backlog);
}
