/*
 * Behind the node's proxy, the name servers may know no public names. A question that fails, or
 * waits too long, then gets one fixed address. Connections to it go to the daemon's proxy, which
 * reads the name from their first bytes and applies the rules to it. No table of names is needed,
 * so an address that a program has kept also works after a pause or a fork.
 */
#include "netfilter.h"
#include <string.h>
#include <strings.h>

enum { MAX_WAITING = 128, RECORD_BYTES = 16, A = 1, AAAA = 28 };
/* The second is for servers that have let a question pass without an answer. */
enum { WAIT_MS = 1000, SILENT_WAIT_MS = 250, TTL_SECONDS = 10 };
enum { FLAGS_AT = 2, ANSWERS_AT = 6, OPCODE = 0x7800, RECURSES = 0x80, ERROR = 15, SUCCESS = 0x8180 };

/* These two are also in src/domain/guest/network/proxied-names.ts. */
const uint8_t fallback_address[16] = {[10] = 0xff, 0xff, 198, 19, 255, 254};
static const char *const local_domains[] = {
  "arpa", "corp", "home", "internal", "intranet", "invalid", "lan", "local", "localdomain",
  "localhost", "private",
};

static struct waiting {
  int64_t due;
  size_t bytes; /* 0 while the place is free */
  struct sender sender;
  uint16_t id;
  int has_failed;
  uint8_t server[16], answer[MAX_REFUSAL_BYTES + RECORD_BYTES];
} waiting[MAX_WAITING];
static int waiting_count, is_silent;

static int may_be_public(const char *name) {
  const char *dot = strrchr(name, '.');
  if (!dot || (dot[1] >= '0' && dot[1] <= '9')) return 0;
  for (size_t at = 0; at < sizeof local_domains / sizeof *local_domains; at++)
    if (!strcasecmp(dot + 1, local_domains[at])) return 0;
  return 1;
}

/* A question for IPv6 gets no record, because an error would also void the answer for IPv4. */
static size_t write_answer(const struct packet *question, size_t end, int type, uint8_t *text) {
  memcpy(text, question->load + UDP_BYTES, end);
  put16(text + FLAGS_AT, SUCCESS);
  memset(text + ANSWERS_AT, 0, DNS_HEAD_BYTES - ANSWERS_AT);
  if (type == A) {
    uint8_t *record = text + end;
    put16(text + ANSWERS_AT, 1);
    put16(record, 0xc000 | DNS_HEAD_BYTES), memcpy(record + 2, record - 4, 4);
    put32(record + 6, TTL_SECONDS), put16(record + 10, 4);
    memcpy(record + 12, fallback_address + 12, 4);
    end += RECORD_BYTES;
  }
  return end;
}

void prepare_fallback(const struct packet *question) {
  const uint8_t *text = question->load + UDP_BYTES;
  char name[NAME_BYTES];
  size_t end = read_question(text, question->load_bytes - UDP_BYTES, name);
  if (!end || get16(text + FLAGS_AT) & OPCODE || !may_be_public(name)) return;
  int type = get16(text + end - 4);
  if ((type != A && type != AAAA) || waiting_count == MAX_WAITING) return;
  struct waiting *one = waiting;
  while (one->bytes) one++;
  one->due = now_ms() + (is_silent ? SILENT_WAIT_MS : WAIT_MS);
  one->sender = find_sender(question), one->id = get16(text), one->has_failed = 0;
  memcpy(one->server, question->to, 16);
  one->bytes = write_answer(question, end, type, one->answer);
  waiting_count++;
}

int replaces_answer(uint16_t port, const uint8_t *server, const uint8_t *text) {
  uint16_t flags = get16(text + FLAGS_AT);
  /* A server that does not recurse only refers to others. */
  int has_failed = flags & ERROR || !(flags & RECURSES || get16(text + ANSWERS_AT));
  if (!has_failed) is_silent = 0;
  int is_replaced = 0;
  for (struct waiting *one = waiting; waiting_count && one < waiting + MAX_WAITING; one++) {
    if (!one->bytes || one->sender.port != port || one->id != get16(text)) continue;
    /* Some resolvers ask all servers at once. */
    if (!has_failed) one->bytes = 0, waiting_count--;
    else if (!memcmp(one->server, server, 16)) one->due = 0, one->has_failed = is_replaced = 1;
  }
  return is_replaced;
}

int replaces_error(uint16_t port) {
  int64_t due = now_ms() + SILENT_WAIT_MS;
  int is_replaced = 0;
  for (struct waiting *one = waiting; one < waiting + MAX_WAITING; one++) {
    if (!one->bytes || one->sender.port != port) continue;
    if (due < one->due) one->due = due;
    is_replaced = 1;
  }
  return is_replaced;
}

static struct waiting *find_earliest(void) {
  struct waiting *first = 0;
  for (struct waiting *one = waiting; waiting_count && one < waiting + MAX_WAITING; one++)
    if (one->bytes && (!first || one->due < first->due)) first = one;
  return first;
}

int send_fallback(void) {
  struct waiting *first = find_earliest();
  if (!first || first->due > now_ms()) return 0;
  if (!first->has_failed) is_silent = 1;
  memcpy(begin_reply(&first->sender) + UDP_BYTES, first->answer, first->bytes);
  send_udp_reply(&first->sender, first->server, DNS, first->bytes);
  first->bytes = 0, waiting_count--;
  return 1;
}

int fallback_delay(void) {
  struct waiting *first = find_earliest();
  if (!first) return -1;
  int64_t left = first->due - now_ms();
  return left < 0 ? 0 : left;
}
