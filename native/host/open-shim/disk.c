/*
 * Gives QEMU its connection to the disk server, also after that was restarted. QEMU may not create
 * or connect Unix sockets, so the server connects to a listener that QEMU has inherited, and QEMU's
 * `connect` becomes an `accept`.
 */
#define _GNU_SOURCE
#include "open-shim.h"
#include "sockets.h"
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/un.h>
#include <unistd.h>

int accept_disk_server(void) {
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

int is_disk_address(const struct sockaddr *address, socklen_t length) {
  return address && address->sa_family == AF_UNIX && getenv(DISK_VARIABLE) &&
         length >= sizeof address->sa_family + sizeof DISK_ADDRESS &&
         !strcmp(((const struct sockaddr_un *)address)->sun_path, DISK_ADDRESS);
}
