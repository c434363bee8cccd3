/* Answers what is refused or fails, so that the guest's programs fail at once instead of after minutes. */
#include "netfilter.h"
#include <string.h>

enum { QUOTED_BYTES = 48, ICMP_BYTES = 8 };

/* The type and the code of each reason, for IPv4 and IPv6. */
static const uint8_t messages[][2][2] = {
  [PROHIBITED] = {{3, 13}, {1, 1}},
  [NO_ROUTE] = {{3, 0}, {1, 0}},
  [NO_HOST] = {{3, 1}, {1, 3}},
  [NO_PORT] = {{3, 3}, {1, 4}},
  [NO_HOPS] = {{11, 0}, {3, 0}},
};

static void reset(const struct packet *one, const struct sender *sender) {
  const uint8_t *load = one->load;
  uint8_t *to = memset(begin_reply(sender), 0, TCP_BYTES);
  uint32_t data = one->load_bytes - (load[12] >> 4) * 4;
  memcpy(to, load + 2, 2), memcpy(to + 2, load, 2);
  to[12] = 5 << 4;
  if (load[13] & ACK) {
    memcpy(to + 4, load + 8, 4);
    to[13] = RST;
  } else {
    put32(to + 8, get32(load + 4) + data + !!(load[13] & SYN) + !!(load[13] & FIN));
    to[13] = RST | ACK;
  }
  send_reply(sender, one->to, TCP, TCP_BYTES);
}

static void send_error(const struct sender *to, const uint8_t *from, enum failure why,
                       const uint8_t *quoted, size_t bytes) {
  int is_v6 = !is_v4(to->address);
  uint8_t *icmp = memset(begin_reply(to), 0, ICMP_BYTES);
  memcpy(icmp, messages[why][is_v6], 2), memcpy(icmp + ICMP_BYTES, quoted, bytes);
  send_reply(to, from, is_v6 ? ICMPV6 : ICMP, ICMP_BYTES + bytes);
}

void refuse(const struct packet *one, enum failure why) {
  struct sender sender = find_sender(one);
  /* Many receivers never answer each other, and nor do resets. */
  if (is_multicast(one->to) || (one->protocol == TCP && one->load[13] & RST)) return;
  if (one->protocol == TCP) return reset(one, &sender);
  const uint8_t *from = why == PROHIBITED ? one->to : gateways[one->is_v6];
  send_error(&sender, from, why, one->ip, one->ip_bytes < QUOTED_BYTES ? one->ip_bytes : QUOTED_BYTES);
}

void report_failure(const struct sender *to, const uint8_t *reporter, enum failure why,
                    const uint8_t *destination, uint16_t port) {
  uint8_t quoted[QUOTED_BYTES] = {0};
  uint8_t *load = quoted + write_ip_header(quoted, to->address, destination, to->protocol, UDP_BYTES);
  if (to->protocol == UDP) put16(load, to->port), put16(load + 2, port), put16(load + 4, UDP_BYTES);
  else load[0] = to->protocol == ICMP ? ECHO : ECHO_V6, put16(load + 4, to->port), put16(load + 6, port);
  send_error(to, reporter, why, quoted, load + UDP_BYTES - quoted);
}
