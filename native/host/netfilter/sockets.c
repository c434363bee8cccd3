/* Opens sockets with the options that a guest's traffic needs, and waits for them. */
#include "sockets.h"
#include <errno.h>
#include <netinet/tcp.h>
#include <string.h>
#include <unistd.h>

/*
 * The guest's own probes end at QEMU, and NAT gateways of clouds drop a flow that is idle for four
 * minutes. The idle time is that of the daemon's connections.
 */
enum { KEEPALIVE_IDLE_S = 60 };
/*
 * All guests and the host share one range of ports. Only a guest's first datagram sockets may use its
 * upper half, so that guests with many cannot use up all of it. The option needs Linux 6.3.
 */
enum { LOCAL_PORT_RANGE = 51, UNRESTRICTED_SOCKETS = 32, MIDDLE_OF_DEFAULT_RANGE = 46883 };
/* The kernel lowers it to net.core.somaxconn. */
enum { BACKLOG = 4096 };

int pollers[POLLERS];

union socket_address to_socket_address(const struct endpoint *from) {
  union socket_address to = {.v6 = {AF_INET6, htons(from->port), .sin6_scope_id = from->scope}};
  if (is_v4(from->address)) to.v4.sin_family = AF_INET, memcpy(&to.v4.sin_addr, from->address + 12, 4);
  else memcpy(&to.v6.sin6_addr, from->address, 16);
  return to;
}

struct endpoint to_endpoint(const union socket_address *from) {
  struct endpoint to = {.port = ntohs(from->v4.sin_port)};
  if (from->any.sa_family == AF_INET) set_v4(to.address, (const uint8_t *)&from->v4.sin_addr);
  else memcpy(to.address, &from->v6.sin6_addr, 16);
  return to;
}

void set_option(int fd, int level, int name, int value) { setsockopt(fd, level, name, &value, sizeof value); }

int abandon(int fd) {
  int error = errno;
  close(fd);
  return errno = error, -1;
}

static int open_socket(const uint8_t *address, int type, int protocol) {
  return socket(is_v4(address) ? AF_INET : AF_INET6, type | SOCK_NONBLOCK, protocol);
}

/* Sets what libslirp would set. */
static int open_tcp_socket(const uint8_t *address) {
  int fd = open_socket(address, SOCK_STREAM, TCP);
  if (fd < 0) return -1;
  set_option(fd, SOL_SOCKET, SO_REUSEADDR, 1), set_option(fd, SOL_SOCKET, SO_OOBINLINE, 1);
  set_option(fd, IPPROTO_TCP, TCP_NODELAY, 1);
  return fd;
}

int open_stream(const struct endpoint *server) {
  union socket_address to = to_socket_address(server);
  if (!server->port) return errno = ECONNREFUSED, -1;
  int fd = open_tcp_socket(server->address);
  if (fd < 0) return -1;
  set_option(fd, IPPROTO_TCP, TCP_KEEPIDLE, KEEPALIVE_IDLE_S), set_option(fd, SOL_SOCKET, SO_KEEPALIVE, 1);
  return connect(fd, &to.any, sizeof to) && errno != EINPROGRESS ? abandon(fd) : fd;
}

int open_listener(uint16_t port) {
  struct sockaddr_in at = {AF_INET, htons(port), .sin_addr = {htonl(INADDR_LOOPBACK)}};
  int fd = open_tcp_socket(loopbacks[0]), mark = PORT_MARK;
  if (fd < 0) return -1;
  if (setsockopt(fd, IPPROTO_IP, IP_TOS, &mark, sizeof mark)) return abandon(fd);
  return bind(fd, (void *)&at, sizeof at) || listen(fd, BACKLOG) ? abandon(fd) : fd;
}

int open_datagram_socket(const uint8_t *address, int protocol, int others) {
  int fd = open_socket(address, SOCK_DGRAM, protocol);
  if (fd < 0) return -1;
  if (!is_v4(address)) set_option(fd, IPPROTO_IPV6, IPV6_V6ONLY, 1);
  if (others >= UNRESTRICTED_SOCKETS)
    set_option(fd, IPPROTO_IP, LOCAL_PORT_RANGE, (uint32_t)MIDDLE_OF_DEFAULT_RANGE << 16);
  return fd;
}

void reset_stream(int fd) {
  struct sockaddr nowhere = {.sa_family = AF_UNSPEC};
  /* Some kernels refuse to disconnect a socket at which a thread waits. */
  if (connect(fd, &nowhere, sizeof nowhere)) shutdown(fd, SHUT_RDWR);
}

enum failure to_failure(int error) {
  if (error == EACCES || error == EPERM) return PROHIBITED;
  return error == ECONNREFUSED ? NO_PORT : error == EHOSTUNREACH ? NO_HOST : NO_ROUTE;
}

int open_pollers(void) {
  for (int at = 0; at < POLLERS; at++)
    if ((pollers[at] = epoll_create1(0)) < 0) return 0;
  return 1;
}

int watch(int poller, int operation, int fd, uint32_t events, struct watcher *watcher) {
  return !epoll_ctl(pollers[poller], operation, fd, &(struct epoll_event){events, {watcher}});
}

/* One event at a time, because a watcher may free what a second event would point to. */
int serve_ready(int poller) {
  struct epoll_event event;
  if (epoll_wait(pollers[poller], &event, 1, 0) != 1) return 0;
  struct watcher *watcher = event.data.ptr;
  watcher->on_ready(watcher, event.events);
  return 1;
}
