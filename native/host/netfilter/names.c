/* What the name servers have answered about the rules' domains: their addresses and their CNAME targets. */
#include "netfilter.h"
#include <string.h>
#include <strings.h>

enum { MAX_KNOWN = 2048, MAX_ALIASES = 256, KNOWN_SECONDS = 3600 };

/* An address counts for an hour after the last answer or packet, as programs keep it. */
static struct { int64_t until; uint8_t address[16]; char name[NAME_BYTES]; } known[MAX_KNOWN];
/* Some resolvers query a target themselves. Its addresses then count as those of the origin. */
static struct { int64_t until; char target[NAME_BYTES], origin[NAME_BYTES]; } aliases[MAX_ALIASES];
static int known_count, alias_count;

static int64_t now(void) { return now_ms() / 1000; }

void learn_address(const uint8_t *data, int is_v6, const char *name) {
  uint8_t address[16];
  if (is_v6) memcpy(address, data, 16);
  else set_v4(address, data);
  /* A name must not lead to services that trust every neighbour. */
  if (is_v4(address) ? address[12] == 169 && address[13] == 254 : address[0] == 0xfe && address[1] >> 6 == 2) return;
  int place = 0;
  for (int at = 0; at < known_count; at++) {
    if (!memcmp(known[at].address, address, 16) && !strcasecmp(known[at].name, name)) {
      known[at].until = now() + KNOWN_SECONDS;
      return;
    }
    if (known[at].until < known[place].until) place = at;
  }
  if (known_count < MAX_KNOWN) place = known_count++;
  memcpy(known[place].address, address, 16);
  strcpy(known[place].name, name);
  known[place].until = now() + KNOWN_SECONDS;
}

int find_names(const uint8_t *address, const char *names[MAX_NAMES_OF_ADDRESS]) {
  int64_t time = known_count ? now() : 0;
  int count = 0;
  for (int at = 0; at < known_count && count < MAX_NAMES_OF_ADDRESS; at++) {
    if (known[at].until < time || memcmp(known[at].address, address, 16)) continue;
    known[at].until = time + KNOWN_SECONDS;
    names[count++] = known[at].name;
  }
  return count;
}

void learn_alias(const char *target, const char *origin) {
  int place = 0, oldest = 0;
  for (; place < alias_count; place++) {
    if (!strcasecmp(aliases[place].target, target) && !strcasecmp(aliases[place].origin, origin)) break;
    if (aliases[place].until < aliases[oldest].until) oldest = place;
  }
  if (place == MAX_ALIASES) place = oldest;
  if (place == alias_count) alias_count++;
  strcpy(aliases[place].target, target), strcpy(aliases[place].origin, origin);
  aliases[place].until = now() + KNOWN_SECONDS;
}

int find_origins(const char *target, char origins[MAX_ORIGINS][NAME_BYTES]) {
  int count = 0;
  for (int at = 0; at < alias_count && count < MAX_ORIGINS; at++) {
    if (strcasecmp(aliases[at].target, target) || aliases[at].until < now()) continue;
    aliases[at].until = now() + KNOWN_SECONDS;
    strcpy(origins[count++], aliases[at].origin);
  }
  return count;
}
