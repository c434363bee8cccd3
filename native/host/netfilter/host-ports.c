/*
 * Tells the ports of sandboxes from other services on the host's loopback. The kernel is asked for
 * the listener (sock_diag), because no list could be complete at every moment: ports come and go
 * while the daemon is away, and a host may have several daemons.
 */
#include "netfilter.h"
#include <errno.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* From linux/netlink.h and linux/inet_diag.h, which musl does not bring. */
enum { SOCK_DIAG = 4, BY_FAMILY = 20, REQUEST = 1, DUMP = 0x300, FAILED = 2, DONE = 3 };
enum { LISTEN_STATE = 10, TOS_ATTRIBUTE = 5 };
struct header { uint32_t bytes; uint16_t type, flags; uint32_t sequence, sender; };
struct socket_id { uint8_t port[2], peer_port[2], address[16], peer[16]; uint32_t link, cookie[2]; };
struct request {
  struct header header;
  uint8_t family, protocol, attributes, pad;
  uint32_t states;
  struct socket_id id;
};
struct description {
  uint8_t family, state, timer, retries;
  struct socket_id id;
  uint32_t expires, waiting, backlog, user, inode;
};
struct attribute { uint16_t bytes, type; };

/* What QEMU asks for when it runs without the shim, as in sandboxes of earlier releases. */
enum { QEMU_BACKLOG = 1 };

static int kernel = -1;
static struct {
  struct header header;
  union { int32_t error; struct description socket; };
  uint8_t attributes[4096];
} response;

void open_host_ports(void) {
  kernel = socket(AF_NETLINK, SOCK_DGRAM | SOCK_CLOEXEC | SOCK_NONBLOCK, SOCK_DIAG);
}

/* Returns the type of the response, which the kernel has queued when the write returns; else 0. */
static int query(struct request *request, uint16_t flags) {
  static uint32_t sequence;
  request->header = (struct header){sizeof *request, BY_FAMILY, flags, ++sequence, 0};
  request->family = AF_INET, request->protocol = TCP;
  if (write(kernel, request, sizeof *request) != sizeof *request) return 0;
  for (ssize_t count; (count = read(kernel, &response, sizeof response)) > 0;)
    if (response.header.sequence == sequence && response.header.bytes <= count)
      return response.header.type;
  return 0;
}

static int has_mark(void) {
  const uint8_t *end = (uint8_t *)&response + response.header.bytes;
  for (const uint8_t *at = response.attributes; at + sizeof(struct attribute) < end;) {
    const struct attribute *one = (const void *)at;
    if (one->type == TOS_ATTRIBUTE) return at[sizeof *one] == PORT_MARK;
    if (one->bytes < sizeof *one) break;
    at += (one->bytes + 3) & ~3;
  }
  return 0;
}

/* A kernel without the module also says ENOENT, but not to a request for an empty list. */
static int can_query(void) {
  struct request request = {0};
  return query(&request, REQUEST | DUMP) == DONE && !response.error;
}

int judge_host_port(const uint8_t address[4], uint16_t port) {
  struct request request = {.attributes = 1 << (TOS_ATTRIBUTE - 1), .states = 1 << LISTEN_STATE};
  put16(request.id.port, port);
  memcpy(request.id.address, address, 4);
  memset(request.id.cookie, 0xff, sizeof request.id.cookie);
  int type = query(&request, REQUEST);
  /* A closed port is refused here, because a sandbox could get it before QEMU connects. */
  if (type == FAILED && response.error == -ENOENT && can_query()) return PORT_CLOSED;
  if (type != BY_FAMILY) return PORT_UNKNOWN;
  const struct description *found = &response.socket;
  int is_like_qemu = found->backlog == QEMU_BACKLOG && !memcmp(found->id.address, "\x7f\0\0\1", 4);
  return is_like_qemu || has_mark() ? SANDBOX_PORT : PASS;
}
