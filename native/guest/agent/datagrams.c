/* A helper that passes datagrams between one stream of the host and a UDP port. Each flow, which is
 * one client, has a socket of its own, so that the server can tell its clients apart. */
#define _GNU_SOURCE
#include "datagrams.h"
#include "descriptors.h"
#include "helpers.h"
#include "sockets.h"
#include <errno.h>
#include <netinet/in.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_FLOWS = 1024, MAX_DATAGRAM_BYTES = 65507 };
/* The helper's descriptor of the stream. */
enum { HOST = 0 };

/* `bytes` includes the head. */
static struct { struct { uint32_t bytes, flow; } head; uint8_t data[MAX_DATAGRAM_BYTES]; } message;
/* A slot whose `last_use` is 0 is free. `route` is an index into `routes`. */
static struct flow { uint32_t id; int fd, route; uint64_t last_use; } flows[MAX_FLOWS];
static uint64_t uses;
static int events, route_count;
static const struct inbound_route *routes;
static uint16_t port;

/* Replaces the flow's socket. Returns 0 if there is no new one. */
static int connect_flow(struct flow *flow, int route) {
  struct sockaddr_in to = {AF_INET, port, {routes[route].destination}, {0}};
  int fd = connect_socket(SOCK_DGRAM, routes[route].source, (struct sockaddr *)&to);
  if (fd < 0) return 0;
  if (epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {flow}})) return close(fd), 0;
  if (flow->last_use) close(flow->fd);
  flow->fd = fd, flow->route = route;
  return 1;
}

/* A new flow replaces the least recently used one. Returns 0 if it gets no socket. */
static struct flow *open_flow(uint32_t id) {
  struct flow *oldest = flows;
  for (struct flow *one = flows; one < flows + MAX_FLOWS && oldest->last_use; one++) {
    if (one->last_use && one->id == id) return one;
    if (one->last_use < oldest->last_use) oldest = one;
  }
  if (!connect_flow(oldest, 0)) return 0;
  oldest->id = id;
  return oldest;
}

/* For a flow at whose address no server listens. Returns 0 if the flow gets no socket. */
static int try_next_route(struct flow *flow) {
  return route_count == 1 || connect_flow(flow, (flow->route + 1) % route_count);
}

/* Returns an error number, or 0. The kernel mostly refuses a local datagram before `send` returns. */
static int send_datagram(const struct flow *flow, size_t bytes) {
  int error = 0;
  if (send(flow->fd, message.data, bytes, 0) < 0) return errno;
  getsockopt(flow->fd, SOL_SOCKET, SO_ERROR, &error, &(socklen_t){sizeof error});
  return error;
}

static int is_address_lost(int error) {
  return error == EADDRNOTAVAIL || error == ENETUNREACH || error == EINVAL;
}

/* Returns 0 at the end of the stream, after an invalid message, and when the guest has lost an
 * address. The client then opens another stream, which gets the present addresses. */
static int pass_to_server(void) {
  if (recv(HOST, &message.head, sizeof message.head, MSG_WAITALL) != sizeof message.head) return 0;
  size_t bytes = message.head.bytes - sizeof message.head;
  if (bytes > sizeof message.data) return 0;
  if (bytes && recv(HOST, message.data, bytes, MSG_WAITALL) != (ssize_t)bytes) return 0;
  struct flow *flow = open_flow(message.head.flow);
  if (!flow) return !is_address_lost(errno);
  flow->last_use = ++uses;
  int error = send_datagram(flow, bytes);
  /* The first route comes again at the end, because its refusal may be of an earlier datagram. */
  for (int left = route_count; left && error == ECONNREFUSED; left--) {
    error = try_next_route(flow) ? send_datagram(flow, bytes) : errno;
  }
  return !is_address_lost(error);
}

/* While this waits for a slow host, the kernel drops what the sockets cannot hold. */
static int pass_to_host(struct flow *flow) {
  ssize_t bytes = recv(flow->fd, message.data, sizeof message.data, 0);
  if (bytes < 0) return errno != ECONNREFUSED || try_next_route(flow);
  flow->last_use = ++uses;
  message.head.bytes = sizeof message.head + bytes;
  message.head.flow = flow->id;
  return write(HOST, &message, message.head.bytes) == (ssize_t)message.head.bytes;
}

static void relay(void) {
  struct epoll_event event = {EPOLLIN, {0}};
  events = epoll_create1(0);
  for (int is_open = !epoll_ctl(events, EPOLL_CTL_ADD, HOST, &event); is_open;) {
    if (epoll_wait(events, &event, 1, -1) < 0) is_open = errno == EINTR;
    else is_open = event.data.ptr ? pass_to_host(event.data.ptr) : pass_to_server();
  }
}

/* Returns the agent's end of the stream, or -1. */
int start_datagram_relay(uint16_t server_port, const struct inbound_route *all, int count) {
  int both[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, both)) return -1;
  int pid = fork_helper(1, both + 1);
  if (pid == 0) {
    port = server_port, routes = all, route_count = count;
    relay();
    _exit(0);
  }
  close(both[1]);
  if (pid < 0) return close(both[0]), -1;
  unblock(both[0]);
  return both[0];
}
