/*
 * A library that is preloaded into QEMU. QEMU's user-mode network listens on forwarded ports with a
 * backlog of 1, which loses connections in a burst, and has no option for that. The library needs
 * no C library, so it fits that of every host.
 */
#include "port-mark.h"
#include <errno.h>
#include <netinet/in.h>
#include <sys/syscall.h>

/* The kernel lowers it to net.core.somaxconn. */
enum { BACKLOG = 4096 };

static long call(long number, long a, long b, long c, long d, long e) {
  register long fourth __asm__("r10") = d, fifth __asm__("r8") = e;
  __asm__ volatile("syscall"
                   : "+a"(number)
                   : "D"(a), "S"(b), "d"(c), "r"(fourth), "r"(fifth)
                   : "rcx", "r11", "memory");
  return number;
}

int listen(int fd, int backlog) {
  int mark = PORT_MARK;
  /* Fails for Unix sockets. A port never has the long backlog without the mark. */
  if (!call(SYS_setsockopt, fd, IPPROTO_IP, IP_TOS, (long)&mark, sizeof mark)) backlog = BACKLOG;
  long result = call(SYS_listen, fd, backlog, 0, 0, 0);
  if (result >= 0) return 0;
  errno = -result;
  return -1;
}
