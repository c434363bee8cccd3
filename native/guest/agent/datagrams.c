/* A helper that passes datagrams between one stream of the host and a UDP port. Each flow, which is
 * one client, has a socket of its own, so that the server can tell its clients apart. */
#define _GNU_SOURCE
#include "agent.h"
#include <errno.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_FLOWS = 1024, MAX_DATAGRAM_BYTES = 65507 };
/* The helper's descriptor of the stream. */
enum { HOST = 0 };

/* `bytes` includes the head. */
static struct { struct { uint32_t bytes, flow; } head; uint8_t data[MAX_DATAGRAM_BYTES]; } message;
/* A slot whose `last_use` is 0 is free. */
static struct flow { uint32_t id; int fd; uint64_t last_use; } flows[MAX_FLOWS];
static uint64_t uses;
static int events;

/* A new flow replaces the least recently used one. Returns 0 if it gets no socket. */
static struct flow *open_flow(uint32_t id, uint32_t source, const struct sockaddr *to) {
  struct flow *oldest = flows;
  for (struct flow *one = flows; one < flows + MAX_FLOWS && oldest->last_use; one++) {
    if (one->last_use && one->id == id) return one;
    if (one->last_use < oldest->last_use) oldest = one;
  }
  int fd = connect_socket(SOCK_DGRAM, source, to);
  if (fd < 0) return 0;
  if (epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {oldest}})) return close(fd), NULL;
  if (oldest->last_use) close(oldest->fd);
  *oldest = (struct flow){id, fd, ++uses};
  return oldest;
}

/* Returns 0 at the end of the stream, after an invalid message, and when the guest has lost the
 * address. The client then opens another stream, which gets the present address. */
static int pass_to_server(uint32_t source, const struct sockaddr *to) {
  if (recv(HOST, &message.head, sizeof message.head, MSG_WAITALL) != sizeof message.head) return 0;
  size_t bytes = message.head.bytes - sizeof message.head;
  if (bytes > sizeof message.data) return 0;
  if (bytes && recv(HOST, message.data, bytes, MSG_WAITALL) != (ssize_t)bytes) return 0;
  struct flow *flow = open_flow(message.head.flow, source, to);
  if (!flow) return errno != EADDRNOTAVAIL && errno != ENETUNREACH;
  flow->last_use = ++uses;
  ssize_t sent = send(flow->fd, message.data, bytes, 0);
  /* This error belongs to an earlier datagram. */
  if (sent < 0 && errno == ECONNREFUSED) sent = send(flow->fd, message.data, bytes, 0);
  return sent >= 0 || (errno != ENETUNREACH && errno != EINVAL);
}

/* While this waits for a slow host, the kernel drops what the sockets cannot hold. */
static int pass_to_host(struct flow *flow) {
  ssize_t bytes = recv(flow->fd, message.data, sizeof message.data, 0);
  if (bytes < 0) return 1;
  flow->last_use = ++uses;
  message.head.bytes = sizeof message.head + bytes;
  message.head.flow = flow->id;
  return write(HOST, &message, message.head.bytes) == (ssize_t)message.head.bytes;
}

static void relay(uint32_t source, const struct sockaddr *to) {
  struct epoll_event event = {EPOLLIN, {0}};
  events = epoll_create1(0);
  for (int is_open = !epoll_ctl(events, EPOLL_CTL_ADD, HOST, &event); is_open;) {
    if (epoll_wait(events, &event, 1, -1) < 0) is_open = errno == EINTR;
    else is_open = event.data.ptr ? pass_to_host(event.data.ptr) : pass_to_server(source, to);
  }
}

/* Returns the agent's end of the stream, or -1. */
int start_datagram_relay(uint32_t source, const struct sockaddr *to) {
  int both[2];
  if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, both)) return -1;
  int pid = fork_helper(1, both + 1);
  if (pid == 0) relay(source, to), _exit(0);
  close(both[1]);
  if (pid < 0) return close(both[0]), -1;
  unblock(both[0]);
  return both[0];
}
