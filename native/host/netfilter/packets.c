/*
 * Decides on each packet. libslirp, in QEMU, gets only TCP and what finds link addresses. The filter
 * sends datagrams itself, because a datagram socket would let QEMU send to any address.
 */
#include "netfilter.h"
#include <string.h>

enum { MAX_FORWARDS = 256 };

/* Connections from the host to forwarded ports, whose packets back to the host pass whatever the
 * rules say: a bit for each port of the host. */
static struct { uint16_t port; uint8_t peers[8192]; } forwards[MAX_FORWARDS];
static int forward_count;
int64_t forward_used_ms;

static uint8_t *peers_of(uint16_t port, int make) {
  for (int at = 0; at < forward_count; at++)
    if (forwards[at].port == port) return forwards[at].peers;
  if (!make || forward_count == MAX_FORWARDS) return 0;
  forwards[forward_count].port = port;
  return forwards[forward_count++].peers;
}

void expect_forward(uint16_t port) {
  uint8_t *peers = peers_of(port, 1);
  if (peers) memset(peers, 0xff, sizeof forwards->peers);
}

static int is_begin(const struct packet *segment) { return (segment->load[13] & (SYN | ACK)) == SYN; }
static int is_fragment(const struct packet *one) { return one->offset || one->has_more; }

/* Whether the segment belongs to a connection that came from the host through a forwarded port. */
static int is_forward(const struct packet *segment) {
  uint8_t *peers = memcmp(segment->to, gateways[0], 16) ? 0 : peers_of(get16(segment->load), 0);
  if (!peers) return 0;
  uint16_t peer = get16(segment->load + 2);
  if (is_begin(segment)) peers[peer / 8] &= ~(1 << peer % 8);
  return peers[peer / 8] >> peer % 8 & 1;
}

/* A QEMU of an earlier release connects by itself, so its connections cannot be redirected or read. */
static int needs_newer_qemu(struct route route) {
  return !is_broker && (route.is_redirected || (route.check == QUERIES && judge_name("") != PASS));
}

static int passes_segment(struct packet *one) {
  if (is_fragment(one) || !make_segment_ordinary(one)) return 0;
  if (is_forward(one)) {
    forward_used_ms = now_ms();
    follow_handshake(GUEST, one);
    return 1;
  }
  uint16_t port = get16(one->load + 2);
  struct route route = find_route(TCP, one->to, port, is_begin(one));
  if (route.verdict == PASS && needs_newer_qemu(route)) route.verdict = OUTDATED_QEMU;
  /* While the daemon is away, the guest repeats its SYN. */
  if (route.verdict == PASS) return !(route.is_redirected && is_begin(one) && !proxy_port);
  if (is_begin(one)) report_refusal(route.verdict, TCP, one->to, port, 0);
  refuse(one, PROHIBITED);
  return 0;
}

static int is_ping(const struct packet *one) {
  return one->protocol == (one->is_v6 ? ICMPV6 : ICMP) && get16(one->load) == (one->is_v6 ? ECHO_V6 : ECHO) << 8;
}

static void take_datagram(struct packet *one) {
  if (is_fragment(one) && !join_fragment(one)) return;
  int is_udp = one->protocol == UDP;
  if (is_udp ? get16(one->load + 4) != one->load_bytes : !is_ping(one)) return;
  uint16_t port = is_udp ? get16(one->load + 2) : 0;
  struct route route = find_route(one->protocol, one->to, port, 1);
  if (route.verdict != PASS) {
    report_refusal(route.verdict, one->protocol, one->to, port, 0);
    if (is_udp) refuse(one, PROHIBITED);
    return;
  }
  count_packet(GUEST, ETHERNET_BYTES + one->ip_bytes);
  if (route.check == QUERIES) send_query(one);
  else send_datagram(one);
}

size_t from_guest(uint8_t *frame, size_t bytes) {
  struct packet one;
  if (!read_packet(&one, frame, bytes)) return is_ordinary_arp(frame, bytes) ? ARP_FRAME_BYTES : 0;
  if (one.protocol == TCP ? passes_segment(&one) : is_neighbour_discovery(&one)) return ETHERNET_BYTES + one.ip_bytes;
  if (one.protocol != TCP) take_datagram(&one);
  return 0;
}

size_t to_guest(uint8_t *frame, size_t bytes) {
  struct packet one;
  if (!read_packet(&one, frame, bytes) || one.protocol != TCP || is_fragment(&one)) return bytes;
  if (memcmp(one.from, gateways[0], 16)) return bytes;
  if (!is_begin(&one)) {
    follow_handshake(HOST, &one);
    return bytes;
  }
  uint16_t peer = get16(one.load);
  uint8_t *peers = peers_of(get16(one.load + 2), 1);
  if (peers) peers[peer / 8] |= 1 << peer % 8;
  return hold_syn(&one) ? 0 : bytes;
}
