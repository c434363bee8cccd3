/* Says which packets libslirp may see. Most of its known faults were in the code for unusual packets. */
#include "netfilter.h"
#include <string.h>

enum { URGENT = 32, END_OF_OPTIONS = 0, NO_OPTION = 1, SEGMENT_SIZE = 2 };
/* The least that Linux itself uses. */
enum { MIN_SEGMENT_BYTES = 48 };
enum { ROUTER_SOLICITATION = 133, NEIGHBOUR_SOLICITATION = 135, NEIGHBOUR_ADVERTISEMENT = 136 };

int is_ordinary_arp(const uint8_t *frame, size_t bytes) {
  /* ARP for Ethernet and IPv4, up to the last byte of the operation: a request or a reply. */
  static const uint8_t start[] = {8, 6, 0, 1, 8, 0, 6, 4, 0};
  return bytes >= ARP_FRAME_BYTES && !memcmp(frame + 12, start, sizeof start) && (frame[21] == 1 || frame[21] == 2);
}

int is_neighbour_discovery(const struct packet *one) {
  if (!one->is_v6 || one->protocol != ICMPV6 || one->hops != 255 || one->load[1]) return 0;
  int type = one->load[0];
  if (type != ROUTER_SOLICITATION && type != NEIGHBOUR_SOLICITATION && type != NEIGHBOUR_ADVERTISEMENT) return 0;
  size_t bytes = type == ROUTER_SOLICITATION ? 8 : 24;
  /* At most one option of 8 bytes: the sender's link address, or a nonce. */
  return one->load_bytes == bytes || (one->load_bytes == bytes + 8 && one->load[bytes + 1] == 1);
}

static int has_valid_options(const uint8_t *at, const uint8_t *end) {
  for (; at < end && *at != END_OF_OPTIONS; at += *at == NO_OPTION ? 1 : at[1]) {
    if (*at == NO_OPTION) continue;
    if (end - at < 2 || at[1] < 2 || at[1] > end - at) return 0;
    if (*at == SEGMENT_SIZE && (at[1] != 4 || get16(at + 2) < MIN_SEGMENT_BYTES)) return 0;
  }
  return 1;
}

static void replace_field(uint8_t *tcp, size_t offset, uint16_t value) {
  put16(tcp + 16, fold_sum((uint16_t)~get16(tcp + 16) + (uint16_t)~get16(tcp + offset) + value));
  put16(tcp + offset, value);
}

int make_segment_ordinary(struct packet *one) {
  uint8_t *tcp = one->load;
  size_t head = (tcp[12] >> 4) * 4;
  if (head < TCP_BYTES || head > one->load_bytes || !has_valid_options(tcp + TCP_BYTES, tcp + head)) return 0;
  /* A guest whose SYN has data repeats the SYN without the data. */
  if (tcp[13] & SYN && (tcp[13] & (FIN | RST) || one->load_bytes > head)) return 0;
  /* The urgent byte stays in the stream, as an ordinary byte. */
  if (tcp[13] & URGENT || get16(tcp + 18)) replace_field(tcp, 12, get16(tcp + 12) & ~URGENT), replace_field(tcp, 18, 0);
  return 1;
}
