/* Sends the guest's UDP and pings, from one socket of the host for each of the guest's ports. */
#include "sockets.h"
#include <errno.h>
#include <string.h>
#include <unistd.h>

enum { MAX_FLOWS = 1024, UDP_IDLE_MS = 240000, PING_IDLE_MS = 30000, DNS_IDLE_MS = 10000 };
enum { ECHO_REPLY = 0, ECHO_REPLY_V6 = 129, TIME_EXCEEDED = 11, TIME_EXCEEDED_V6 = 3 };
/* From linux/errqueue.h, which musl does not bring. */
enum { BY_ICMP = 2, BY_ICMPV6 = 3 };
struct queued_error { uint32_t error; uint8_t origin, type, code, pad; uint32_t info, data; union socket_address reporter; };

static struct flow {
  struct watcher watcher;
  int64_t until; /* 0 while the place is free */
  struct sender sender;
  /* The address by which the guest last named the host's loopback. */
  uint8_t host[16];
  int fd, hops;
} flows[MAX_FLOWS];
static int used_places;
static int64_t next_expiry;

static void keep_for(struct flow *flow, int ms) {
  flow->until = now_ms() + ms;
  if (!next_expiry || flow->until < next_expiry) next_expiry = flow->until;
}

static const uint8_t *to_guest_address(const struct flow *flow, const struct endpoint *peer) {
  return is_host(peer->address) ? flow->host : peer->address;
}

static void receive_error(struct flow *flow) {
  uint8_t sent[8] = {0};
  union socket_address destination = {0};
  union { char bytes[CMSG_SPACE(sizeof(struct queued_error))]; struct cmsghdr header; } control = {0};
  struct msghdr message = {
    .msg_name = &destination, .msg_namelen = sizeof destination,
    .msg_iov = &(struct iovec){sent, sizeof sent}, .msg_iovlen = 1,
    .msg_control = &control, .msg_controllen = sizeof control,
  };
  /* An error that did not fit into the queue is cleared by an ordinary read. */
  if (recvmsg(flow->fd, &message, MSG_ERRQUEUE) < 0) return (void)recv(flow->fd, sent, 1, MSG_PEEK);
  struct queued_error error;
  memcpy(&error, control.bytes + CMSG_LEN(0), sizeof error);
  /* The host's kernel fragments later datagrams to fit the path. */
  if ((error.origin != BY_ICMP && error.origin != BY_ICMPV6) || error.error == EMSGSIZE) return;
  int is_expired = error.type == (error.origin == BY_ICMP ? TIME_EXCEEDED : TIME_EXCEEDED_V6);
  struct endpoint to = to_endpoint(&destination), reporter = to_endpoint(&error.reporter);
  report_failure(&flow->sender, to_guest_address(flow, &reporter), is_expired ? NO_HOPS : to_failure(error.error),
                 to_guest_address(flow, &to), flow->sender.protocol == UDP ? to.port : get16(sent + 6));
}

static void receive_datagram(struct watcher *watcher, uint32_t events) {
  struct flow *flow = (struct flow *)watcher;
  if (!flow->until) return;
  if (events & EPOLLERR) return receive_error(flow);
  int protocol = flow->sender.protocol;
  uint8_t *data = begin_reply(&flow->sender) + (protocol == UDP ? UDP_BYTES : 0);
  union socket_address from;
  ssize_t bytes = recvfrom(flow->fd, data, MAX_IP_BYTES, 0, &from.any, &(socklen_t){sizeof from});
  if (bytes < (protocol == UDP ? 0 : UDP_BYTES)) return;
  struct endpoint peer = to_endpoint(&from);
  /* Everybody can send to the socket, but the guest hears only those to whom it may send. */
  if (find_route(protocol, peer.address, peer.port, 0).verdict != PASS) return;
  if (protocol == UDP) {
    keep_for(flow, peer.port == DNS ? DNS_IDLE_MS : UDP_IDLE_MS);
    return send_udp_reply(&flow->sender, to_guest_address(flow, &peer), peer.port, bytes);
  }
  /* The host's kernel has replaced the ping's identifier. */
  put16(data + 4, flow->sender.port);
  count_packet(HOST, send_reply(&flow->sender, peer.address, protocol, bytes));
}

static struct flow *find_flow(const struct sender *sender) {
  struct flow *unused = flows + used_places;
  for (struct flow *flow = unused; flow > flows;) {
    if (!(--flow)->until) unused = flow;
    else if (flow->sender.port == sender->port && !memcmp(&flow->sender, sender, sizeof *sender)) return flow;
  }
  if (unused == flows + MAX_FLOWS) return 0;
  int is_v6 = !is_v4(sender->address), fd = open_datagram_socket(sender->address, sender->protocol, unused - flows);
  if (fd < 0) return 0;
  if (!watch(DATAGRAMS, EPOLL_CTL_ADD, fd, EPOLLIN, &unused->watcher)) return close(fd), NULL;
  set_option(fd, is_v6 ? IPPROTO_IPV6 : IPPROTO_IP, is_v6 ? IPV6_RECVERR : IP_RECVERR, 1);
  *unused = (struct flow){{receive_datagram}, .sender = *sender, .fd = fd};
  memcpy(unused->host, gateways[is_v6], 16);
  if (unused == flows + used_places) used_places++;
  return unused;
}

/* Needs no ping socket, which not every host allows. */
static void answer_ping(const struct packet *ping, const struct sender *sender) {
  uint8_t *reply = memcpy(begin_reply(sender), ping->load, ping->load_bytes);
  reply[0] = ping->is_v6 ? ECHO_REPLY_V6 : ECHO_REPLY;
  const uint8_t *from = is_multicast(ping->to) ? gateways[ping->is_v6] : ping->to;
  count_packet(HOST, send_reply(sender, from, ping->protocol, ping->load_bytes));
}

void send_datagram(const struct packet *one) {
  struct sender sender = find_sender(one);
  int is_udp = one->protocol == UDP, is_local = is_host(one->to);
  if (!is_udp && is_local) return answer_ping(one, &sender);
  if (one->hops <= 1 && !is_local) return refuse(one, NO_HOPS);
  struct flow *flow = find_flow(&sender);
  if (!flow) return refuse(one, NO_ROUTE);
  keep_for(flow, is_udp ? UDP_IDLE_MS : PING_IDLE_MS);
  if (is_local) memcpy(flow->host, is_multicast(one->to) ? gateways[one->is_v6] : one->to, 16);
  else if (flow->hops != one->hops) {
    flow->hops = one->hops;
    set_option(flow->fd, one->is_v6 ? IPPROTO_IPV6 : IPPROTO_IP, one->is_v6 ? IPV6_UNICAST_HOPS : IP_TTL, one->hops - 1);
  }
  struct endpoint server = translate(one->to, is_udp ? get16(one->load + 2) : 0);
  union socket_address to = to_socket_address(&server);
  size_t head = is_udp ? UDP_BYTES : 0;
  /* The first attempt may only report the failure of an earlier datagram. */
  for (int attempt = 0; attempt < 2; attempt++)
    if (sendto(flow->fd, one->load + head, one->load_bytes - head, 0, &to.any, sizeof to) >= 0) return;
  if (errno != EAGAIN && errno != ENOBUFS) refuse(one, to_failure(errno));
}

int expire_flows(void) {
  int64_t time = next_expiry ? now_ms() : 0;
  if (next_expiry && next_expiry <= time) {
    next_expiry = 0;
    for (struct flow *flow = flows; flow < flows + used_places; flow++) {
      if (flow->until && flow->until <= time) close(flow->fd), flow->until = 0;
      if (flow->until && (!next_expiry || flow->until < next_expiry)) next_expiry = flow->until;
    }
  }
  return next_expiry ? next_expiry - time : -1;
}
