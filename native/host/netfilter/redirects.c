/*
 * Sends TCP connections that the rules allow to the daemon's proxy on the host's loopback.
 *
 * The proxy must learn whose connection it has, and where that was going. So each SYN gets a lower
 * sequence number, and a preamble fills the gap before the guest may send. Later segments only
 * change their addresses and ports. The preamble is the filter's token, which the guest never sees,
 * the destination's address and port, and a byte that says whether the guest has redirects itself.
 */
#include "netfilter.h"
#include <stdio.h>
#include <string.h>

enum { TOKEN_BYTES = 32, PREAMBLE_BYTES = TOKEN_BYTES + 7, HEADS_BYTES = 14 + 20 + 20 };
/* A flow's place in the table gives the source port that QEMU sees. */
enum { WAYS = 32, MAX_FLOWS = 512 * WAYS, FIRST_PORT = 1024 };
enum { FREE, CONNECTING, CONNECTED };

static struct flow {
  /* The guest's address, the destination's, and their ports in that order. */
  uint8_t key[12];
  uint32_t first_sequence, used_s;
  uint8_t state, is_ending;
} flows[MAX_FLOWS];
static char token[TOKEN_BYTES + 1];
/* 0 while no daemon listens. */
static uint16_t proxy_port;

int set_proxy(const char *text) { return sscanf(text, "%hu %32s", &proxy_port, token) == 2; }
void forget_proxy(void) { proxy_port = 0; }
int is_proxy_port(uint16_t port) { return port && port == proxy_port; }

/* Replaces a field of the TCP header, or an address, and corrects the checksums. */
static void replace(struct packet *one, uint8_t *at, const uint8_t *value, size_t bytes) {
  uint32_t change = fold_sum(add_to_sum(0, at, bytes)) + add_to_sum(0, value, bytes);
  uint8_t *sums[] = {one->load + 16, one->ip + 10};
  for (int index = 0; index < (at < one->load ? 2 : 1); index++)
    put16(sums[index], fold_sum((uint16_t)~get16(sums[index]) + change));
  memcpy(at, value, bytes);
}

static void replace_number(struct packet *one, size_t offset, uint32_t value) {
  uint8_t bytes[4];
  put32(bytes, value);
  replace(one, one->load + offset, bytes, 4);
}

static uint64_t rank(const struct flow *flow) {
  return (uint64_t)(flow->state != FREE && !flow->is_ending) << 32 | flow->used_s;
}

/* A new connection never continues an earlier flow, whose preamble counts as sent. */
static struct flow *find_flow(const struct packet *one) {
  uint8_t key[sizeof flows->key];
  memcpy(key, one->ip + 12, 8), memcpy(key + 8, one->load, 4);
  uint32_t hash = add_to_sum(0, key, sizeof key) * 2654435761u >> 16;
  uint32_t sequence = get32(one->load + 4);
  struct flow *first = flows + hash * WAYS % MAX_FLOWS, *oldest = 0;
  int is_syn = one->load[13] & SYN;
  for (struct flow *flow = first; flow < first + WAYS; flow++) {
    if (flow->state != FREE && !memcmp(flow->key, key, sizeof key)) {
      if (!is_syn || (flow->state == CONNECTING && flow->first_sequence == sequence)) return flow;
      flow->state = FREE;
    } else if (!oldest || rank(flow) < rank(oldest)) oldest = flow;
  }
  if (!is_syn) return 0;
  *oldest = (struct flow){.state = CONNECTING, .first_sequence = sequence};
  memcpy(oldest->key, key, sizeof key);
  return oldest;
}

static void note_use(struct flow *flow, const struct packet *one) {
  flow->used_s = now_ms() / 1000;
  if (one->load[13] & (FIN | RST)) flow->is_ending = 1;
}

int redirect(struct packet *one, uint8_t *answer, size_t *answer_bytes) {
  if (one->is_part) return 0;
  int flags = one->load[13] & (SYN | ACK | FIN | RST);
  /* The guest repeats its SYN, also without data, which would take the preamble's place. */
  if (flags & SYN && (flags != SYN || one->load_bytes != (one->load[12] >> 4) * 4u)) return 0;
  if (flags == SYN && !proxy_port) return 0;
  struct flow *flow = one->is_v6 || !proxy_port ? 0 : find_flow(one);
  if (!flow) *answer_bytes = refuse(one, answer);
  if (!flow || (flags != SYN && flow->state != CONNECTED)) return 0;
  note_use(flow, one);
  if (flags == SYN) replace_number(one, 4, flow->first_sequence - PREAMBLE_BYTES);
  replace_number(one, 0, (uint32_t)(FIRST_PORT + (flow - flows)) << 16 | proxy_port);
  replace(one, one->ip + 16, gateway + 12, 4);
  return 1;
}

/* Writes the segment that completes the handshake in the guest's place. */
static size_t write_preamble(const struct flow *flow, const struct packet *one, uint8_t *frame) {
  uint8_t *ip = frame + 14, *tcp = ip + 20, *data = tcp + 20;
  memset(frame, 0, HEADS_BYTES);
  memcpy(frame, one->frame + 6, 6), memcpy(frame + 6, one->frame, 6);
  memcpy(frame + 12, one->frame + 12, 2);
  ip[0] = 4 << 4 | 5, ip[8] = 64, ip[9] = TCP;
  put16(ip + 2, 40 + PREAMBLE_BYTES);
  memcpy(ip + 12, flow->key, 4), memcpy(ip + 16, gateway + 12, 4);
  put16(ip + 10, fold_sum(add_to_sum(0, ip, 20)));
  memcpy(tcp, one->load + 2, 2), memcpy(tcp + 2, one->load, 2);
  memcpy(tcp + 4, one->load + 8, 4), put32(tcp + 8, get32(one->load + 4) + 1);
  tcp[12] = 5 << 4, tcp[13] = ACK;
  put16(tcp + 14, 32768);
  memcpy(data, token, TOKEN_BYTES);
  memcpy(data + TOKEN_BYTES, flow->key + 4, 4), memcpy(data + TOKEN_BYTES + 4, flow->key + 10, 2);
  data[TOKEN_BYTES + 6] = has_own_redirects();
  uint32_t sum = add_to_sum(TCP + 20 + PREAMBLE_BYTES, ip + 12, 8 + 20 + PREAMBLE_BYTES);
  put16(tcp + 16, fold_sum(sum));
  return HEADS_BYTES + PREAMBLE_BYTES;
}

int redirect_back(struct packet *one, uint8_t *answer, size_t *answer_bytes) {
  unsigned place = get16(one->load + 2) - FIRST_PORT;
  if (place >= MAX_FLOWS) return 0;
  struct flow *flow = flows + place;
  if (memcmp(flow->key, one->ip + 16, 4)) return 0;
  int is_for_syn = get32(one->load + 8) == flow->first_sequence - PREAMBLE_BYTES + 1;
  if (flow->state == CONNECTING && is_for_syn) {
    if (one->load[13] & SYN)
      *answer_bytes = write_preamble(flow, one, answer), flow->state = CONNECTED;
    replace_number(one, 8, flow->first_sequence + 1);
  } else if (flow->state != CONNECTED) {
    /* QEMU still has an earlier connection with this port. */
    *answer_bytes = refuse(one, answer);
    return 0;
  }
  note_use(flow, one);
  replace_number(one, 0, (uint32_t)get16(flow->key + 10) << 16 | get16(flow->key + 8));
  replace(one, one->ip + 12, flow->key + 4, 4);
  return 1;
}
