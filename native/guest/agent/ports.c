/* Connections from the host to the guest's ports. */
#define _GNU_SOURCE
#include "addresses.h"
#include "datagrams.h"
#include "environment.h"
#include "link.h"
#include "networks.h"
#include "payload.h"
#include "ports.h"
#include "protocol.h"
#include "sockets.h"
#include "streams.h"
#include <errno.h>
#include <net/if.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { MAX_ADDRESSES = 256 };

/* Returns the index of the interface that has the address, or 0. */
static uint32_t find_interface(int control, uint32_t address) {
  struct ifreq all[MAX_ADDRESSES];
  struct ifconf list = {sizeof all, {.ifcu_req = all}};
  if (ioctl(control, SIOCGIFCONF, &list)) return 0;
  for (struct ifreq *one = all; one < all + list.ifc_len / sizeof *all; one++) {
    struct sockaddr_in own;
    memcpy(&own, &one->ifr_addr, sizeof own);
    if (own.sin_addr.s_addr == address) return ioctl(control, SIOCGIFINDEX, one) ? 0 : one->ifr_ifindex;
  }
  return 0;
}

/* Lets the agent's sockets use `source`. No interface gets that address, because servers such as
 * PostgreSQL trust the addresses of their interfaces. The route ends with the interface of `own`,
 * and makes `own` the sender of a UDP server's responses. Returns an error number, or 0. */
static int add_source_route(uint32_t source, uint32_t own) {
  /* Outside of a guest, the route would be one of the host. */
  if (!is_init) return EPERM;
  int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, 0);
  if (fd < 0) return errno;
  uint32_t device = find_interface(fd, own);
  close(fd);
  return add_local_route(source, own, device);
}

/* Adds the routes in `from` whose address the guest has. Returns the stream's descriptor, or -1. */
static int relay_datagrams(const struct sockaddr_in *to, uint32_t source, struct reader from) {
  struct inbound_route routes[MAX_NETWORKS + 1] = {{source, to->sin_addr.s_addr}};
  int count = 1;
  while (from.at < from.end && count <= MAX_NETWORKS) {
    struct inbound_route *next = routes + count;
    next->destination = in_own_subnet(read_u32(&from));
    next->source = in_own_subnet(read_u32(&from));
    /* A second route for one source would change the sender of the first route's responses. */
    count += next->source == source || !add_source_route(next->source, next->destination);
  }
  return start_datagram_relay(to->sin_port, routes, count);
}

/* The port and the IP version. For version 4, these may follow: the address, whose default is the
 * loopback's, the client's address as the server sees it, whether the port is one of UDP, and for UDP
 * further pairs of these two addresses. */
void dial(uint32_t id, struct reader from) {
  uint16_t port = htons(read_u32(&from));
  int is_v6 = read_u32(&from) == 6;
  uint32_t address = read_u32(&from), source = in_own_subnet(read_u32(&from)), is_udp = read_u32(&from);
  struct sockaddr_in v4 = {AF_INET, port, {in_own_subnet(address ? address : INADDR_LOOPBACK)}, {0}};
  struct sockaddr_in6 v6 = {AF_INET6, port, 0, IN6ADDR_LOOPBACK_INIT, 0};
  struct sockaddr *to = is_v6 ? (struct sockaddr *)&v6 : (struct sockaddr *)&v4;
  errno = source ? add_source_route(source, v4.sin_addr.s_addr) : 0;
  int fd = errno ? -1 : is_udp ? relay_datagrams(&v4, source, from) : connect_socket(SOCK_STREAM, source, to);
  struct stream *one = fd < 0 ? 0 : add_stream(id, SOCKET_STREAM);
  if (!one) {
    send_number(DONE, id, errno ? errno : ENOMEM);
    if (fd >= 0) close(fd);
    return;
  }
  one->input = one->output = fd;
  one->connecting = 1;
}
