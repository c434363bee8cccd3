/*
 * Answers of the name server that come by TCP, as resolvers request them after a truncated one.
 * Nobody else can write into QEMU's connection to the server, so questions keep their numbers. But
 * the guest can make QEMU split and repeat segments anywhere, and must not get the text of a record
 * taken for an answer. So each connection is read strictly in order, from its first byte.
 */
#include "netfilter.h"
#include <string.h>

enum { MAX_CONNECTIONS = 128, LENGTH_BYTES = 2, MAX_MESSAGE_BYTES = 65535 };

static struct connection {
  uint64_t last_use; /* 0 while the place is free */
  uint8_t address[16], server[16];
  uint16_t port;
  uint32_t next_sequence;
  size_t bytes;
} connections[MAX_CONNECTIONS];
/* The message that is arriving on each connection, behind its length. */
static uint8_t messages[MAX_CONNECTIONS][LENGTH_BYTES + MAX_MESSAGE_BYTES];
static uint64_t uses;

static struct connection *find_connection(const struct packet *segment, uint16_t port) {
  for (struct connection *one = connections; one < connections + MAX_CONNECTIONS; one++)
    if (one->last_use && one->port == port && !memcmp(one->address, segment->to, 16) &&
        !memcmp(one->server, segment->from, 16)) return one;
  return 0;
}

static struct connection *least_recently_used(void) {
  struct connection *oldest = connections;
  for (struct connection *one = connections; one < connections + MAX_CONNECTIONS; one++)
    if (one->last_use < oldest->last_use) oldest = one;
  return oldest;
}

static void append(struct connection *to, const uint8_t *data, size_t bytes) {
  uint8_t *message = messages[to - connections];
  to->next_sequence += bytes;
  while (bytes--) {
    message[to->bytes++] = *data++;
    if (to->bytes < LENGTH_BYTES || to->bytes < LENGTH_BYTES + get16(message)) continue;
    learn_answer(message + LENGTH_BYTES, to->bytes - LENGTH_BYTES);
    to->bytes = 0;
  }
}

void follow_name_stream(const struct packet *segment) {
  const uint8_t *tcp = segment->load, flags = tcp[13];
  uint16_t port = get16(tcp + 2);
  uint32_t sequence = get32(tcp + 4);
  size_t head = (tcp[12] >> 4) * 4;
  struct connection *one = find_connection(segment, port);
  if (flags & SYN) {
    sequence++;
    if (!one) one = least_recently_used();
    *one = (struct connection){.port = port, .next_sequence = sequence};
    memcpy(one->address, segment->to, 16), memcpy(one->server, segment->from, 16);
  }
  if (!one || head > segment->load_bytes) return;
  /* After a gap, this wraps around to more than any segment has. */
  uint32_t repeated = one->next_sequence - sequence;
  size_t bytes = segment->load_bytes - head;
  if (repeated < bytes) append(one, tcp + head + repeated, bytes - repeated);
  one->last_use = flags & (FIN | RST) ? 0 : ++uses;
}
