/* Reads and writes the headers of Ethernet, IP and UDP. */
#include "netfilter.h"
#include <string.h>

enum { MORE_FRAGMENTS = 0x2000, FRAGMENT_OFFSET = 0x1fff };

static int read_v4(struct packet *one, size_t bytes) {
  uint8_t *ip = one->ip;
  /* Version 4, and a header without options. */
  if (bytes < 20 || ip[0] != 0x45) return 0;
  size_t whole = get16(ip + 2);
  if (whole < 20 || whole > bytes) return 0;
  set_v4(one->from, ip + 12), set_v4(one->to, ip + 16);
  one->hops = ip[8], one->protocol = ip[9];
  one->has_more = (get16(ip + 6) & MORE_FRAGMENTS) != 0;
  one->offset = (get16(ip + 6) & FRAGMENT_OFFSET) * 8;
  one->load = ip + 20, one->load_bytes = whole - 20, one->ip_bytes = whole;
  return 1;
}

static int read_v6(struct packet *one, size_t bytes) {
  uint8_t *ip = one->ip;
  if (bytes < 40 || ip[0] >> 4 != 6) return 0;
  size_t load = get16(ip + 4);
  if (load + 40 > bytes) return 0;
  memcpy(one->from, ip + 8, 16), memcpy(one->to, ip + 24, 16);
  /* Extension headers count as unknown protocols. */
  one->protocol = ip[6], one->hops = ip[7];
  one->load = ip + 40, one->load_bytes = load, one->ip_bytes = load + 40;
  return !is_v4(one->from) && !is_v4(one->to);
}

int read_packet(struct packet *one, uint8_t *frame, size_t bytes) {
  memset(one, 0, sizeof *one);
  if (bytes < ETHERNET_BYTES) return 0;
  uint16_t type = get16(frame + 12);
  one->frame = frame, one->ip = frame + ETHERNET_BYTES, one->is_v6 = type == IPV6;
  bytes -= ETHERNET_BYTES;
  int is_read = type == IPV4 ? read_v4(one, bytes) : type == IPV6 && read_v6(one, bytes);
  return is_read && (one->offset || one->load_bytes >= (one->protocol == TCP ? TCP_BYTES : UDP_BYTES));
}

struct sender find_sender(const struct packet *one) {
  int has_ports = one->protocol == TCP || one->protocol == UDP;
  struct sender sender = {.protocol = one->protocol, .port = get16(one->load + (has_ports ? 0 : 4))};
  memcpy(sender.link, one->frame + 6, 6), memcpy(sender.link + 6, one->frame, 6);
  memcpy(sender.address, one->from, 16);
  return sender;
}

size_t write_ip_header(uint8_t *ip, const uint8_t *from, const uint8_t *to, int protocol, size_t load_bytes) {
  static uint16_t packets;
  if (!is_v4(to)) {
    put32(ip, 6 << 28), put16(ip + 4, load_bytes);
    ip[6] = protocol, ip[7] = 64;
    memcpy(ip + 8, from, 16), memcpy(ip + 24, to, 16);
    return 40;
  }
  memset(ip, 0, 12);
  ip[0] = 0x45, ip[8] = 64, ip[9] = protocol;
  put16(ip + 2, 20 + load_bytes), put16(ip + 4, ++packets);
  memcpy(ip + 12, from + 12, 4), memcpy(ip + 16, to + 12, 4);
  put16(ip + 10, fold_sum(add_to_sum(0, ip, 20)));
  return 20;
}

uint8_t *begin_reply(const struct sender *to) {
  return reserve_guest_frame() + ETHERNET_BYTES + (is_v4(to->address) ? 20 : 40);
}

size_t send_reply(const struct sender *to, const uint8_t *from, int protocol, size_t bytes) {
  uint8_t *frame = reserve_guest_frame(), *ip = frame + ETHERNET_BYTES;
  int is_v6 = !is_v4(to->address);
  if (bytes + (is_v6 ? 0 : 20) > MAX_IP_BYTES) return 0;
  memcpy(frame, to->link, 12), put16(frame + 12, is_v6 ? IPV6 : IPV4);
  uint8_t *load = ip + write_ip_header(ip, from, to->address, protocol, bytes);
  uint8_t *field = load + (protocol == TCP ? 16 : protocol == UDP ? 6 : 2);
  size_t address_bytes = is_v6 ? 32 : 8;
  uint32_t sum = protocol == ICMP ? 0 : add_to_sum(protocol + bytes, load - address_bytes, address_bytes);
  put16(field, 0);
  uint16_t checksum = fold_sum(add_to_sum(sum, load, bytes));
  /* In UDP, 0 means that there is no checksum. */
  put16(field, protocol == UDP && !checksum ? 0xffff : checksum);
  send_guest_frame(load + bytes - frame);
  return load + bytes - frame;
}

void send_udp_reply(const struct sender *to, const uint8_t *from, uint16_t port, size_t data_bytes) {
  uint8_t *udp = begin_reply(to);
  put16(udp, port), put16(udp + 2, to->port), put16(udp + 4, UDP_BYTES + data_bytes);
  count_packet(HOST, send_reply(to, from, UDP, UDP_BYTES + data_bytes));
}
