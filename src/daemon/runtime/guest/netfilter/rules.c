/* The rules, as lines of text that the daemon writes. It has checked them; this program only makes
 * sure that none is missing. */
#include "netfilter.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

static struct rules both[2];
struct rules *rules = &both[0];

static int read_net(const char *text, struct net *to) {
  for (int at = 0; at < 16; at++) {
    unsigned byte;
    if (sscanf(text + 2 * at, "%2x", &byte) != 1) return 0;
    to->address[at] = byte;
  }
  to->bits = atoi(text + 32);
  return to->bits >= 0 && to->bits <= 128;
}

static int read_line(struct rules *next, char *line) {
  char *value = strchr(line, ' ');
  if (!value) return 0;
  *value++ = 0;
  if (!strcmp(line, "open")) next->is_open = atoi(value);
  else if (!strcmp(line, "host")) next->host = atoi(value);
  else if (!strcmp(line, "names")) next->names = atoi(value);
  else if (!strcmp(line, "allow"))
    return next->allowed < MAX_NETS && read_net(value, &next->allow[next->allowed++]);
  else if (!strcmp(line, "deny"))
    return next->denied < MAX_NETS && read_net(value, &next->deny[next->denied++]);
  else if (!strcmp(line, "port")) {
    if (next->ports == MAX_PORTS) return 0;
    next->port[next->ports++] = atoi(value);
  } else if (!strcmp(line, "domain")) {
    if (next->domains == MAX_NAMES || strlen(value) >= NAME_BYTES) return 0;
    strcpy(next->domain[next->domains++], value);
  } else return 0;
  return 1;
}

int take_rules(char *text) {
  struct rules *next = rules == &both[0] ? &both[1] : &both[0];
  next->is_open = next->host = next->names = 0;
  next->allowed = next->denied = next->domains = next->ports = 0;
  for (char *line = text, *end; (end = strchr(line, '\n')); line = end + 1) {
    *end = 0;
    if (!strcmp(line, "end")) {
      rules = next;
      return 1;
    }
    if (!read_line(next, line)) return 0;
  }
  return 0;
}

static const uint8_t mapped[12] = {[10] = 0xff, [11] = 0xff};
static int is_v4(const uint8_t *address) { return !memcmp(address, mapped, 12); }

int is_in(const struct net *net, const uint8_t *address) {
  /* ::/0 means IPv6 only, although its numbers include the way in which IPv4 is written here. */
  if (is_v4(address) != (net->bits >= 96 && is_v4(net->address))) return 0;
  int bytes = net->bits / 8, rest = net->bits % 8;
  if (memcmp(address, net->address, bytes)) return 0;
  return !rest || !((address[bytes] ^ net->address[bytes]) >> (8 - rest));
}
