/* Answers what is refused, so that the guest's programs fail at once instead of after minutes. */
#include "netfilter.h"
#include <string.h>

enum { ETHERNET = 14, QUOTED = 48, PROHIBITED_V4 = 13, PROHIBITED_V6 = 1 };

/* Writes the reset that ends a connection, and returns its length. */
static size_t reset(const struct packet *one, uint8_t *to) {
  const uint8_t *load = one->load;
  size_t head = (load[12] >> 4) * 4;
  uint32_t data = one->load_bytes > head ? one->load_bytes - head : 0;
  memcpy(to, load + 2, 2), memcpy(to + 2, load, 2);
  to[12] = 5 << 4;
  if (load[13] & ACK) {
    memcpy(to + 4, load + 8, 4);
    to[13] = RST;
  } else {
    put32(to + 8, get32(load + 4) + data + !!(load[13] & SYN) + !!(load[13] & FIN));
    to[13] = RST | ACK;
  }
  return 20;
}

/* Writes "administratively prohibited" with the begin of the packet. */
static size_t prohibit(const struct packet *one, uint8_t *to) {
  size_t quoted = one->ip_bytes < QUOTED ? one->ip_bytes : QUOTED;
  to[0] = one->is_v6 ? 1 : 3;
  to[1] = one->is_v6 ? PROHIBITED_V6 : PROHIBITED_V4;
  memcpy(to + 8, one->ip, quoted);
  return 8 + quoted;
}

uint8_t *find_reply_load(const struct packet *one, uint8_t *frame) {
  return frame + ETHERNET + (one->is_v6 ? 40 : 20);
}

size_t finish_reply(const struct packet *one, int protocol, size_t bytes, uint8_t *frame) {
  memcpy(frame, one->frame + 6, 6), memcpy(frame + 6, one->frame, 6);
  memcpy(frame + 12, one->frame + 12, 2);
  uint8_t *ip = frame + ETHERNET, *load = find_reply_load(one, frame);
  uint32_t sum = 0;
  if (one->is_v6) {
    ip[0] = 6 << 4, ip[6] = protocol, ip[7] = 64;
    put16(ip + 4, bytes);
    memcpy(ip + 8, one->ip + 24, 16), memcpy(ip + 24, one->ip + 8, 16);
    sum = add_to_sum(0, ip + 8, 32);
  } else {
    ip[0] = 4 << 4 | 5, ip[8] = 64, ip[9] = protocol;
    put16(ip + 2, 20 + bytes);
    memcpy(ip + 12, one->ip + 16, 4), memcpy(ip + 16, one->ip + 12, 4);
    put16(ip + 10, fold_sum(add_to_sum(0, ip, 20)));
    sum = add_to_sum(0, ip + 12, 8);
  }
  sum = protocol == ICMP ? 0 : sum + protocol + bytes;
  uint16_t checksum = fold_sum(add_to_sum(sum, load, bytes));
  /* In UDP, 0 means that there is no checksum. */
  if (protocol == UDP) put16(load + 6, checksum ? checksum : 0xffff);
  else put16(load + (protocol == TCP ? 16 : 2), checksum);
  return load + bytes - frame;
}

size_t refuse(const struct packet *one, uint8_t *answer) {
  int is_tcp = one->protocol == TCP;
  /* Many receivers never answer each other, and nor do messages about errors. */
  int is_to_many = one->ip[one->is_v6 ? 24 : 16] >= (one->is_v6 ? 0xff : 224);
  if (one->is_part || is_to_many || (!is_tcp && one->protocol != UDP)) return 0;
  if (is_tcp && one->load[13] & RST) return 0;
  memset(answer, 0, ANSWER_BYTES);
  uint8_t *load = find_reply_load(one, answer);
  size_t bytes = is_tcp ? reset(one, load) : prohibit(one, load);
  return finish_reply(one, is_tcp ? TCP : one->is_v6 ? ICMPV6 : ICMP, bytes, answer);
}
