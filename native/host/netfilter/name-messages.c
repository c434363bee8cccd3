/* Reads DNS messages: judges the guest's queries, and learns from the name servers' answers. */
#include "netfilter.h"
#include <string.h>

enum { FLAGS_AT = 2, QUESTIONS_AT = 4, ANSWERS_AT = 6, ADDITIONAL_AT = 10 };
enum { IS_ANSWER = 0x8000, OPCODE = 0x7800, WANTS_RECURSION = 0x100, RECURSES = 0x80, ERROR = 15 };
enum { NO_SUCH_NAME = 3, REFUSED = 5 };
enum { A = 1, CNAME = 5, AAAA = 28, OPTIONS = 41, SVCB = 64, HTTPS = 65, POINTER = 0xc0, MAX_POINTERS = 16 };
/* What follows a record's name: type, class, time to live, and the length of the data. */
enum { RECORD_HEAD_BYTES = 10 };

/* Returns where the name ends in the text, or 0 if the name is malformed or has more pointers. */
static size_t read_name(const uint8_t *text, size_t bytes, size_t at, int max_pointers, char *name) {
  size_t length = 0, end = 0;
  while (at < bytes && text[at]) {
    size_t part = text[at++];
    if (part >= POINTER && at < bytes && max_pointers--) {
      if (!end) end = at + 1;
      at = (part - POINTER) << 8 | text[at];
      continue;
    }
    if (part > 63 || at + part >= bytes || length + part + 2 > NAME_BYTES) return 0;
    if (memchr(text + at, 0, part) || memchr(text + at, '.', part)) return 0;
    if (length) name[length++] = '.';
    memcpy(name + length, text + at, part);
    length += part, at += part;
  }
  name[length] = 0;
  return at >= bytes ? 0 : end ? end : at + 1;
}

size_t read_question(const uint8_t *text, size_t bytes, char *name) {
  if (bytes < DNS_HEAD_BYTES || get16(text + QUESTIONS_AT) != 1) return 0;
  size_t at = read_name(text, bytes, DNS_HEAD_BYTES, 0, name);
  return at && at + 4 <= bytes ? at + 4 : 0;
}

/* As `read_question`, for a query that names nothing else: only the options of EDNS may follow. */
static size_t read_plain_query(const uint8_t *text, size_t bytes, char *name) {
  size_t end = read_question(text, bytes, name);
  if (!end || get16(text + FLAGS_AT) & (IS_ANSWER | OPCODE) || get32(text + ANSWERS_AT)) return 0;
  if (!get16(text + ADDITIONAL_AT)) return end == bytes ? end : 0;
  size_t data = end + 1 + RECORD_HEAD_BYTES;
  if (get16(text + ADDITIONAL_AT) != 1 || data > bytes || text[end] || get16(text + end + 1) != OPTIONS) return 0;
  return data + get16(text + data - 2) == bytes ? end : 0;
}

/* These records have the keys with which browsers encrypt the server name that the filter must read. */
static int asks_for_service(const uint8_t *text, size_t end) {
  return end && (get16(text + end - 4) == SVCB || get16(text + end - 4) == HTTPS);
}

int allows_query(const uint8_t *server, const uint8_t *text, size_t bytes) {
  char name[NAME_BYTES], origins[MAX_ORIGINS][NAME_BYTES];
  size_t end = read_plain_query(text, bytes, name);
  if (!end) *name = 0;
  if (asks_for_service(text, end) && (is_wanted(name) || find_origins(name, origins))) return 0;
  int verdict = judge_name(name);
  /* Rules that allow a server's own address allow everything there. */
  if (verdict == PASS || (!is_forwarded_server(server) && judge_site(server, DNS, "") == PASS)) return 1;
  for (int count = find_origins(name, origins); count--;)
    if (judge_name(origins[count]) == PASS) return 1;
  /* Resolvers repeat a query with all their servers, which is one refusal. */
  report_refusal(verdict, UDP, forwarded_servers[0], DNS, name);
  return 0;
}

/* After "no such name", a resolver goes on with its next search domain. After other errors, some do not. */
size_t write_query_refusal(const uint8_t *text, size_t bytes, uint8_t *answer) {
  char name[NAME_BYTES];
  if (bytes < DNS_HEAD_BYTES) return 0;
  size_t end = read_question(text, bytes, name);
  int error = !read_plain_query(text, bytes, name) ? REFUSED : asks_for_service(text, end) ? 0 : NO_SUCH_NAME;
  memcpy(answer, text, end ? end : DNS_HEAD_BYTES);
  put16(answer + FLAGS_AT, IS_ANSWER | (get16(text + FLAGS_AT) & (OPCODE | WANTS_RECURSION)) | RECURSES | error);
  put16(answer + QUESTIONS_AT, end != 0);
  memset(answer + ANSWERS_AT, 0, DNS_HEAD_BYTES - ANSWERS_AT);
  return end ? end : DNS_HEAD_BYTES;
}

static void learn_records(const uint8_t *text, size_t bytes, size_t at, const char *origin) {
  char name[NAME_BYTES];
  for (int left = get16(text + ANSWERS_AT); left > 0; left--) {
    if (!(at = read_name(text, bytes, at, MAX_POINTERS, name)) || at + RECORD_HEAD_BYTES > bytes) return;
    int type = get16(text + at);
    size_t length = get16(text + at + 8);
    at += RECORD_HEAD_BYTES;
    if (at + length > bytes) return;
    if (type == A && length == 4) learn_address(text + at, 0, origin);
    if (type == AAAA && length == 16) learn_address(text + at, 1, origin);
    if (type == CNAME && read_name(text, bytes, at, MAX_POINTERS, name) && *name) learn_alias(name, origin);
    at += length;
  }
}

void learn_answer(const uint8_t *text, size_t bytes) {
  char name[NAME_BYTES], origins[MAX_ORIGINS][NAME_BYTES];
  size_t at = read_question(text, bytes, name);
  /* A server may repeat a question that it refuses, with records that the guest has put there. */
  if (!at || (get16(text + FLAGS_AT) & (IS_ANSWER | OPCODE | ERROR)) != IS_ANSWER) return;
  for (int count = find_origins(name, origins); count--;) learn_records(text, bytes, at, origins[count]);
  if (is_wanted(name)) learn_records(text, bytes, at, name);
}
