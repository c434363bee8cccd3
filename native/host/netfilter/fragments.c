/* Joins the fragments of the guest's datagrams. A kernel sends them in order, so no other order counts. */
#include "netfilter.h"
#include <string.h>

/* Each of a guest's processors may be sending a datagram. */
enum { MAX_INCOMPLETE = 16, HEADERS_BYTES = ETHERNET_BYTES + 20 };

static uint8_t frames[MAX_INCOMPLETE][ETHERNET_BYTES + MAX_IP_BYTES];
/* What has arrived behind the headers; 0 while the place is free. */
static size_t sizes[MAX_INCOMPLETE];

static int find_datagram(const struct packet *fragment) {
  for (int at = 0; at < MAX_INCOMPLETE; at++) {
    const uint8_t *ip = frames[at] + ETHERNET_BYTES;
    if (sizes[at] && get16(ip + 4) == get16(fragment->ip + 4) && ip[9] == fragment->protocol &&
        !memcmp(ip + 12, fragment->ip + 12, 8)) return at;
  }
  return -1;
}

static int begin_datagram(const struct packet *first) {
  static unsigned replaced;
  int at = 0;
  while (at < MAX_INCOMPLETE && sizes[at]) at++;
  if (at == MAX_INCOMPLETE) at = replaced++ % MAX_INCOMPLETE;
  memcpy(frames[at], first->frame, HEADERS_BYTES), sizes[at] = 0;
  return at;
}

int join_fragment(struct packet *one) {
  int at = find_datagram(one);
  if (at < 0 && one->offset) return 0;
  if (at < 0) at = begin_datagram(one);
  size_t end = one->offset + one->load_bytes;
  int fits = one->offset == sizes[at] && HEADERS_BYTES + end <= sizeof *frames;
  if (fits) memcpy(frames[at] + HEADERS_BYTES + one->offset, one->load, one->load_bytes);
  sizes[at] = fits && one->has_more ? end : 0;
  if (!fits || one->has_more) return 0;
  uint8_t *ip = frames[at] + ETHERNET_BYTES;
  put16(ip + 2, 20 + end), put16(ip + 6, 0);
  return read_packet(one, frames[at], HEADERS_BYTES + end);
}
