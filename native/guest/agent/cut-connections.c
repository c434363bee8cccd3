/*
 * Tells a restored guest's programs of the TCP connections that the restore has cut. A socket that only
 * reads would never find out. Each socket gets a SYN in its peer's name, to which it responds with an
 * ACK (RFC 5961). A peer that does not know the connection then resets it, and any other ignores the ACK.
 */
#define _GNU_SOURCE
#include "cut-connections.h"
#include "environment.h"
#include "networks.h"
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/ip.h>
#include <netinet/ip6.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* All have the byte order of packets. An IPv4 address is written as ::ffff:a.b.c.d. */
struct end { struct in6_addr address; uint16_t port; };

static uint32_t add_words(uint32_t sum, const void *data, size_t bytes) {
  for (uint16_t word; bytes; bytes -= 2) memcpy(&word, (const char *)data + bytes - 2, 2), sum += word;
  return sum;
}

/* Gives the guest's own kernel a segment without data. */
static void inject(struct end from, struct end to, uint8_t flags, uint32_t sequence) {
  int is_v4 = IN6_IS_ADDR_V4MAPPED(&to.address), skipped = is_v4 ? 12 : 0;
  struct tcphdr tcp = {.th_sport = from.port, .th_dport = to.port, .th_seq = sequence, .th_off = 5, .th_flags = flags};
  uint32_t sum = add_words(htons(IPPROTO_TCP + sizeof tcp), &tcp, sizeof tcp);
  sum = add_words(sum, from.address.s6_addr + skipped, 16 - skipped);
  sum = add_words(sum, to.address.s6_addr + skipped, 16 - skipped);
  while (sum >> 16) sum = (sum & 0xffff) + (sum >> 16);
  tcp.th_sum = ~sum;
  struct iphdr v4 = {.version = 4, .ihl = 5, .ttl = IPDEFTTL, .protocol = IPPROTO_TCP,
                     .saddr = from.address.s6_addr32[3], .daddr = to.address.s6_addr32[3]};
  struct ip6_hdr v6 = {.ip6_src = from.address, .ip6_dst = to.address};
  v6.ip6_vfc = 6 << 4, v6.ip6_plen = htons(sizeof tcp), v6.ip6_nxt = IPPROTO_TCP, v6.ip6_hlim = IPDEFTTL;
  struct sockaddr_in at_v4 = {.sin_family = AF_INET, .sin_addr = {v4.daddr}};
  struct sockaddr_in6 at_v6 = {.sin6_family = AF_INET6, .sin6_addr = to.address};
  struct iovec parts[] = {{&v4, sizeof v4}, {&tcp, sizeof tcp}};
  struct msghdr message = {.msg_name = &at_v4, .msg_namelen = sizeof at_v4, .msg_iov = parts, .msg_iovlen = 2};
  if (!is_v4) *parts = (struct iovec){&v6, sizeof v6}, message.msg_name = &at_v6, message.msg_namelen = sizeof at_v6;
  int fd = socket(is_v4 ? AF_INET : AF_INET6, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_RAW);
  sendmsg(fd, &message, MSG_DONTWAIT);
  close(fd);
}

static struct end to_v4_end(uint32_t address, uint16_t port) {
  return (struct end){{.s6_addr32 = {0, 0, htonl(0xffff), address}}, port};
}

static uint32_t read_hex(const char **text, int max_digits) {
  uint32_t number = 0;
  for (; max_digits-- && **text >= '0' && **text != ':'; ++*text) number = number << 4 | (**text <= '9' ? **text - '0' : **text - 'A' + 10);
  return number;
}

/* Reads `ADDRESS:PORT `. The kernel prints the address as one or four words of its memory. */
static struct end read_end(const char **text) {
  struct end end = to_v4_end(0, 0);
  for (int word = strcspn(*text, ":") == 8 ? 3 : 0; word < 4; word++) end.address.s6_addr32[word] = read_hex(text, 8);
  ++*text, end.port = htons(read_hex(text, 4)), ++*text;
  return end;
}

typedef void on_socket(struct end own, struct end peer, int state);

static void read_table(const char *table, on_socket *visit) {
  int fd = openat(proc_fd, table, O_RDONLY | O_CLOEXEC);
  FILE *file = fd < 0 ? 0 : fdopen(fd, "r");
  if (!file) return (void)close(fd);
  for (char line[256]; fgets(line, sizeof line, file);) {
    const char *at = strstr(line, ": ");
    if (!at) continue;
    at += 2;
    struct end own = read_end(&at), peer = read_end(&at);
    visit(own, peer, read_hex(&at, 2));
  }
  fclose(file);
}

static void read_sockets(on_socket *visit) { read_table("net/tcp", visit), read_table("net/tcp6", visit); }

static void probe(struct end own, struct end peer, int state) {
  /* In the other states a socket repeats a segment by itself, or has read all that will come. */
  if (state != TCP_ESTABLISHED && state != TCP_FIN_WAIT2) return;
  if (memcmp(&own.address, &peer.address, sizeof own.address)) inject(peer, own, TH_SYN, 0);
}

int is_unconnected;

/* The kernel may still complete a handshake that has begun. */
static void note_socket(struct end own, struct end peer, int state) {
  (void)own, (void)peer;
  if (state != TCP_LISTEN && state != TCP_TIME_WAIT) is_unconnected = 0;
}

void check_connections(void) { is_unconnected = 1, read_sockets(note_socket); }

/* Responds in the place of the peers, who have never seen this copy of the guest. */
static void reset_private_connections(void) {
  struct { struct iphdr ip; struct tcphdr tcp; } packet;
  for (ssize_t bytes; (bytes = take_waiting_packet(&packet, sizeof packet)) > 0;) {
    int is_tcp = bytes >= (ssize_t)sizeof packet && packet.ip.version == 4 && packet.ip.ihl == 5 &&
                 packet.ip.protocol == IPPROTO_TCP;
    if (!is_tcp || (packet.tcp.th_flags & (TH_ACK | TH_RST)) != TH_ACK) continue;
    inject(to_v4_end(packet.ip.daddr, packet.tcp.th_dport), to_v4_end(packet.ip.saddr, packet.tcp.th_sport),
           TH_RST, packet.tcp.th_ack);
  }
}

void reset_cut_connections(enum kept_connections kept) {
  read_sockets(probe);
  if (kept == KEEPS_NONE) reset_private_connections();
}
