/* Decides on each packet. The network is QEMU's user-mode one: a /24 and fec0::/64, in which
 * every address but the name server's leads to the loopback of the host. */
#include "netfilter.h"
#include <string.h>

enum { ARP = 0x0806, IPV4 = 0x0800, IPV6 = 0x86dd, ETHERNET_BYTES = 14 };
enum { ECHO = 8, ECHO_V6 = 128, DNS = 53, DHCP = 67, MAX_FORWARDS = 256, MAX_NAME_SERVERS = 3 };
/* Messages by which IPv6 neighbours find each other; QEMU answers them itself. */
enum { ROUTER_SOLICITATION = 133, NEIGHBOUR_ADVERTISEMENT = 136 };

static const uint8_t prefix_v4[12] = {[10] = 0xff, [11] = 0xff};
/* IPv4 destinations as a translating gateway of the host's network writes them. */
static const uint8_t prefix_nat64[12] = {0, 0x64, 0xff, 0x9b};
uint8_t gateway[16] = {[10] = 0xff, 0xff, 10, 0, 2, 2};
static uint8_t name_server[16] = {[10] = 0xff, 0xff, 10, 0, 2, 3};
static const uint8_t name_server_v6[16] = {0xfe, 0xc0, [15] = 3};
static const uint8_t loopback[16] = {[10] = 0xff, 0xff, 127, 0, 0, 1};
static const uint8_t broadcast[16] = {[10] = 0xff, 0xff, 255, 255, 255, 255};
static const uint8_t all_nodes[16] = {0xff, 2, [15] = 1};
static const uint8_t zeros[16];

void set_subnet(const uint8_t *address) {
  memcpy(gateway + 12, address + 12, 3), memcpy(name_server + 12, address + 12, 3);
}

/* Connections from the host to forwarded ports, whose packets back to the host pass whatever the
 * rules say: a bit for each port of the host. */
static struct { uint16_t port; uint8_t peers[8192]; } forwards[MAX_FORWARDS];
static int forward_count;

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

static int read_v4(struct packet *one, size_t bytes) {
  uint8_t *ip = one->ip;
  if (bytes < 20 || ip[0] >> 4 != 4) return 0;
  size_t head = (ip[0] & 15) * 4, whole = get16(ip + 2);
  if (head < 20 || whole < head || whole > bytes) return 0;
  memcpy(one->from, prefix_v4, 12), memcpy(one->from + 12, ip + 12, 4);
  memcpy(one->to, prefix_v4, 12), memcpy(one->to + 12, ip + 16, 4);
  one->protocol = ip[9];
  one->is_part = (get16(ip + 6) & 0x3fff) != 0;
  one->is_first_part = (get16(ip + 6) & 0x3fff) == 0x2000 && whole - head >= 16;
  one->load = ip + head, one->load_bytes = whole - head, one->ip_bytes = whole;
  return 1;
}

static int read_v6(struct packet *one, size_t bytes) {
  uint8_t *ip = one->ip;
  if (bytes < 40 || ip[0] >> 4 != 6) return 0;
  size_t load = get16(ip + 4);
  if (load + 40 > bytes) return 0;
  memcpy(one->from, ip + 8, 16), memcpy(one->to, ip + 24, 16);
  /* Further headers are not followed, because QEMU's network does not follow them either. */
  one->protocol = ip[6];
  one->load = ip + 40, one->load_bytes = load, one->ip_bytes = load + 40;
  return 1;
}

int read_packet(struct packet *one, uint8_t *frame, size_t bytes) {
  memset(one, 0, sizeof *one);
  if (bytes < ETHERNET_BYTES) return 0;
  uint16_t type = get16(frame + 12);
  one->frame = frame, one->ip = frame + ETHERNET_BYTES, one->is_v6 = type == IPV6;
  bytes -= ETHERNET_BYTES;
  int is_read = type == IPV4 ? read_v4(one, bytes) : type == IPV6 ? read_v6(one, bytes) : 0;
  size_t least = one->protocol == TCP ? 20 : 8;
  if (is_read && one->load_bytes < least) one->is_part = 1;
  return is_read;
}

/* Whether QEMU or the host's kernel takes the address for the host's loopback. */
static int is_host(const uint8_t *to) {
  if (!memcmp(to, broadcast, 16) || !memcmp(to, all_nodes, 16)) return 1;
  if (!memcmp(to, prefix_v4, 12))
    return to[12] == 127 || to[12] == 0 || !memcmp(to, gateway, 15);
  if (!memcmp(to, zeros, 15)) return to[15] <= 1;
  if (to[0] == 0xfe && to[1] >> 6 == 2) return 1;
  return to[0] == 0xfe && to[1] == 0xc0 && !memcmp(to + 2, zeros, 6);
}

/* 0 for packets without ports. */
static uint16_t port_of(const struct packet *one) {
  return !one->is_part && (one->protocol == TCP || one->protocol == UDP) ? get16(one->load + 2) : 0;
}

static int is_begin(const struct packet *one) {
  return one->protocol == TCP && !one->is_part && (one->load[13] & (SYN | ACK)) == SYN;
}

/* Rules name the host's loopback as 127.0.0.1, whichever of its addresses the guest uses. */
static int judge(const struct packet *one) {
  /* Only the daemon's proxy learns which name is meant, so it applies the rules. */
  if (!memcmp(one->to, fallback_address, 16) && has_node_proxy())
    return one->protocol == TCP ? judge_question() : PORT_CLOSED;
  if (!is_host(one->to)) return judge_address(one->to, port_of(one), 0);
  int verdict = judge_address(loopback, port_of(one), 1);
  /* Sandboxes have their ports on IPv4 only. */
  if (one->protocol != TCP || memcmp(one->to, prefix_v4, 12)) return verdict;
  /* QEMU would put the parts together, and one of them may begin a connection. */
  if (one->is_part || is_proxy_port(port_of(one))) return PORT_CLOSED;
  if (!is_begin(one)) return verdict;
  int by_port = judge_host_port((one->to[12] == 127 ? one->to : loopback) + 12, port_of(one));
  /* No setting opens a sandbox's port, so the report must not name one. */
  return verdict == PASS || by_port == SANDBOX_PORT ? by_port : verdict;
}

/* Leaves out what a guest's kernel sends by itself, and what the host would refuse as well. */
static int is_worth_reporting(const struct packet *one, int verdict) {
  int is_multicast = memcmp(one->to, prefix_v4, 12) ? one->to[0] == 0xff : one->to[12] >= 224;
  if (verdict == PORT_CLOSED || is_multicast || one->is_part) return 0;
  if (one->protocol == TCP) return is_begin(one);
  if (one->protocol == ICMP) return one->load[0] == ECHO;
  return one->protocol != ICMPV6 || one->load[0] == ECHO_V6;
}

static uint8_t name_servers[MAX_NAME_SERVERS][16];
static int name_server_count;

void add_name_server(const uint8_t *address) {
  if (name_server_count < MAX_NAME_SERVERS) memcpy(name_servers[name_server_count++], address, 16);
}

/* For a guest that may not ask, a server with an address of its own is a host like any other. */
static int is_name_server(const uint8_t *address) {
  if (!memcmp(address, name_server, 16) || !memcmp(address, name_server_v6, 16)) return 1;
  for (int at = 0; at < name_server_count; at++)
    if (!memcmp(address, name_servers[at], 16)) return judge_question() == PASS;
  return 0;
}

/* Whether QEMU answers it itself, without any contact to the outside. */
static int is_internal(const struct packet *one) {
  if (one->is_part) return 0;
  if (one->protocol == ICMPV6)
    return one->load[0] >= ROUTER_SOLICITATION && one->load[0] <= NEIGHBOUR_ADVERTISEMENT;
  return one->protocol == UDP && !one->is_v6 && get16(one->load + 2) == DHCP &&
    (!memcmp(one->to, gateway, 16) || !memcmp(one->to + 12, "\xff\xff\xff\xff", 4));
}

/* Whether it belongs to a connection that came from the host through a forwarded port. */
static int is_forward(const struct packet *one) {
  if (one->protocol != TCP || one->is_part || memcmp(one->to, gateway, 16)) return 0;
  uint8_t *peers = peers_of(get16(one->load), 0);
  if (!peers) return 0;
  uint16_t peer = get16(one->load + 2);
  if (is_begin(one)) peers[peer / 8] &= ~(1 << peer % 8);
  return peers[peer / 8] >> peer % 8 & 1;
}

/* An upstream proxy could not reach this host's loopback, so only single ports count there. */
static int is_redirected(const struct packet *one) {
  if (one->is_part) return has_redirects();
  if (port_of(one) && redirects_port(port_of(one))) return 1;
  return one->protocol == TCP && redirects_port(0) && !is_host(one->to);
}

int from_guest(uint8_t *frame, size_t bytes, uint8_t *answer, size_t *answer_bytes) {
  struct packet one;
  *answer_bytes = 0;
  if (!read_packet(&one, frame, bytes)) return bytes >= ETHERNET_BYTES && get16(frame + 12) == ARP;
  if (is_internal(&one)) return 1;
  if (is_forward(&one)) {
    follow_handshake(GUEST, &one);
    return 1;
  }
  if (one.is_v6) {
    /* A socket for IPv6 would connect to the IPv4 address in it. */
    if (!memcmp(one.to, prefix_v4, 12)) return 0;
    if (!memcmp(one.to, prefix_nat64, 12)) memcpy(one.to, prefix_v4, 12);
  }
  int is_question = is_name_server(one.to) && port_of(&one) == DNS;
  int verdict = is_question ? judge_question() : judge(&one);
  if (verdict == PASS && !is_question && is_redirected(&one)) {
    if (one.protocol == TCP) return redirect(&one, answer, answer_bytes);
    /* HTTP/3 would pass the rules by. Its clients go on with TCP. */
    if (!one.is_part || (one.is_first_part && redirects_port(get16(one.load + 2))))
      verdict = PORT_CLOSED;
  }
  if (verdict == PASS && is_question && one.protocol == UDP) {
    if (has_node_proxy()) prepare_fallback(&one);
    return has_domains() ? ask_name(&one) : 1;
  }
  if (verdict == PASS) return 1;
  if (is_worth_reporting(&one, verdict))
    report_refusal(verdict, one.protocol, one.to, port_of(&one));
  *answer_bytes = refuse(&one, answer);
  return 0;
}

/* Whether it reports that a question did not reach the name server. It quotes the question with the
 * number that the guest must not learn. */
static int quotes_question(const struct packet *one) {
  const uint8_t *quoted = one->load + 8;
  if (one->protocol == ICMP && one->load_bytes >= 28) {
    uint8_t to[16];
    memcpy(to, prefix_v4, 12), memcpy(to + 12, quoted + 16, 4);
    return is_name_server(to);
  }
  return one->protocol == ICMPV6 && one->load_bytes >= 48 && one->load[0] < 128 &&
    is_name_server(quoted + 24);
}

/* Finds the port from which that question came; 0 if the report is too short for it. */
static uint16_t read_quoted_port(const struct packet *one) {
  size_t at = 8 + (one->protocol == ICMP ? (one->load[8] & 15) * 4 : 40);
  return at + 2 <= one->load_bytes ? get16(one->load + at) : 0;
}

int to_guest(uint8_t *frame, size_t bytes, uint8_t *answer, size_t *answer_bytes) {
  struct packet one;
  if (!read_packet(&one, frame, bytes)) return 1;
  if (one.is_part && !(one.is_first_part && one.protocol == UDP)) return 1;
  if (one.protocol == TCP && !memcmp(one.from, gateway, 16) && is_proxy_port(get16(one.load)))
    return redirect_back(&one, answer, answer_bytes);
  int is_answer = is_name_server(one.from) && get16(one.load) == DNS;
  if (is_answer && one.protocol == TCP) follow_name_stream(&one);
  if (is_begin(&one) && !memcmp(one.from, gateway, 16)) {
    uint16_t peer = get16(one.load);
    uint8_t *peers = peers_of(get16(one.load + 2), 1);
    if (peers) peers[peer / 8] |= 1 << peer % 8;
    return !hold_syn(&one);
  }
  if (one.protocol == TCP && !memcmp(one.from, gateway, 16)) follow_handshake(HOST, &one);
  if (quotes_question(&one)) return !replaces_error(read_quoted_port(&one)) && !has_domains();
  if (!is_answer || one.protocol != UDP) return 1;
  return (!has_domains() || hear_name(&one)) && !replaces_answer(&one);
}
