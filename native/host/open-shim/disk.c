/*
 * Gives QEMU its connection to the disk server, also after that was restarted. QEMU may not create
 * or connect Unix sockets, so the server connects to a listener that QEMU has inherited, and QEMU's
 * `connect` becomes an `accept`.
 */
#define _GNU_SOURCE
#include "flows.h"
#include "open-shim.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

int socket(int domain, int type, int protocol) {
  if (domain == AF_INET || domain == AF_INET6) return open_flow(domain, type, protocol);
  if (domain != AF_UNIX || !getenv(DISK_VARIABLE)) return syscall(SYS_socket, domain, type, protocol);
  /* Only reserves a number, which `connect` gives to the connection. */
  int pair[2];
  if (syscall(SYS_socketpair, domain, type, protocol, pair)) return -1;
  close(pair[1]);
  return pair[0];
}

static int accept_server(void) {
  for (;;) {
    int fd = syscall(SYS_accept4, DISK_FD, 0, 0, SOCK_CLOEXEC);
    if (fd < 0 && errno != EINTR && errno != ECONNABORTED) return -1;
    if (fd < 0) continue;
    /* Servers that were killed while QEMU read nothing have left their connections behind. */
    struct pollfd state = {fd, 0, 0};
    if (poll(&state, 1, 0) <= 0) return fd;
    close(fd);
  }
}

int connect(int fd, const struct sockaddr *address, socklen_t length) {
  int is_disk = address && address->sa_family == AF_UNIX && getenv(DISK_VARIABLE) &&
                length >= sizeof address->sa_family + sizeof DISK_ADDRESS &&
                !strcmp(((const struct sockaddr_un *)address)->sun_path, DISK_ADDRESS);
  if (!is_disk) return syscall(SYS_connect, fd, address, length);
  int accepted = accept_server();
  if (accepted < 0) return -1;
  int result = syscall(SYS_dup3, accepted, fd, O_CLOEXEC);
  close(accepted);
  return result < 0 ? -1 : 0;
}
