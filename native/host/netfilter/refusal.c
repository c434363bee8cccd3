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

size_t refuse(const struct packet *one, uint8_t *answer) {
  int is_tcp = one->protocol == TCP;
  /* Many receivers never answer each other, and nor do messages about errors. */
  int is_to_many = one->ip[one->is_v6 ? 24 : 16] >= (one->is_v6 ? 0xff : 224);
  if (one->is_part || is_to_many || (!is_tcp && one->protocol != UDP)) return 0;
  if (is_tcp && one->load[13] & RST) return 0;
  memset(answer, 0, ANSWER_BYTES);
  memcpy(answer, one->frame + 6, 6), memcpy(answer + 6, one->frame, 6);
  memcpy(answer + 12, one->frame + 12, 2);
  uint8_t *ip = answer + ETHERNET, *load = ip + (one->is_v6 ? 40 : 20);
  size_t bytes = is_tcp ? reset(one, load) : prohibit(one, load);
  int protocol = is_tcp ? TCP : one->is_v6 ? ICMPV6 : ICMP;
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
  put16(load + (is_tcp ? 16 : 2), fold_sum(add_to_sum(sum, load, bytes)));
  return load + bytes - answer;
}
