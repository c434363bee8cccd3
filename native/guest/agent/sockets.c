/* Connects the agent to the guest's programs. */
#define _GNU_SOURCE
#include "sockets.h"
#include <errno.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

int connect_socket(int type, uint32_t source, const struct sockaddr *to) {
  struct sockaddr_in own = {AF_INET, 0, {source}, {0}};
  int fd = socket(to->sa_family, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0) return -1;
  /* A port that `bind` chooses could serve no other destination. */
  if (source) setsockopt(fd, IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, &(int){1}, sizeof(int));
  int failed = source && bind(fd, (struct sockaddr *)&own, sizeof own);
  failed = failed || connect(fd, to, to->sa_family == AF_INET ? sizeof own : sizeof(struct sockaddr_in6));
  return failed && errno != EINPROGRESS ? (close(fd), -1) : fd;
}
