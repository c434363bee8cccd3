/*
 * Addresses of allowed names, learned from the name server's answers to the guest. Everyone may
 * send packets to the port from which QEMU asks, and the guest might help them. So each question
 * gets a random number that the guest does not know, and only an answer with that number counts.
 */
#define _GNU_SOURCE
#include "netfilter.h"
#include <string.h>
#include <strings.h>
#include <sys/random.h>

enum { MAX_QUESTIONS = 256, MAX_SAME = 6, QUESTION_SECONDS = 30, MAX_STRANGE = 32 };
enum { MAX_KNOWN = 2048, KNOWN_SECONDS = 3600, HEAD_BYTES = 12, A = 1, AAAA = 28 };
/* Where a message has its number and flags, and the flags that matter here. */
enum { ID_AT = 0, FLAGS_AT = 2, IS_ANSWER = 0x8000, OPCODE = 0x7800, IS_TRUNCATED = 0x200, ERROR = 15 };

struct question {
  int64_t until;
  uint16_t port, id, own_id;
  int is_v6;
  char name[NAME_BYTES];
};
static struct question questions[MAX_QUESTIONS];
static int next_question;
/* Answers that nobody asked for, in an hour. After some, nothing is learned until the next one. */
static int strange;
static int64_t strange_until;

/* An address counts for an hour after the last answer or packet, as programs keep it. */
static struct { int64_t until; uint8_t address[16]; char name[NAME_BYTES]; } known[MAX_KNOWN];
static int known_count;

static int64_t now(void) { return now_ms() / 1000; }

size_t read_question(const uint8_t *text, size_t bytes, char *name) {
  size_t at = HEAD_BYTES, length = 0;
  if (bytes < HEAD_BYTES || get16(text + 4) != 1) return 0;
  while (at < bytes && text[at]) {
    size_t part = text[at++];
    if (part > 63 || at + part >= bytes || length + part + 2 > NAME_BYTES) return 0;
    if (memchr(text + at, 0, part) || memchr(text + at, '.', part)) return 0;
    if (length) name[length++] = '.';
    memcpy(name + length, text + at, part);
    length += part, at += part;
  }
  name[length] = 0;
  return at + 5 <= bytes ? at + 5 : 0;
}

/* Returns where the name at `at` ends, or the end of the text. */
static size_t skip_name(const uint8_t *text, size_t bytes, size_t at) {
  while (at < bytes && text[at]) {
    if (text[at] >= 0xc0) return at + 2;
    at += 1 + text[at];
  }
  return at + 1;
}

static void learn(const uint8_t *data, int is_v6, const char *name) {
  uint8_t address[16] = {[10] = 0xff, [11] = 0xff};
  memcpy(is_v6 ? address : address + 12, data, is_v6 ? 16 : 4);
  /* A name must not lead to services that trust every neighbour. */
  if (is_v6 ? data[0] == 0xfe && data[1] >> 6 == 2 : data[0] == 169 && data[1] == 254) return;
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

void learn_answer(const uint8_t *text, size_t bytes) {
  char name[NAME_BYTES];
  size_t at = read_question(text, bytes, name);
  /* A server may repeat a question that it refuses, with records that the guest has put there. */
  if (!at || (get16(text + FLAGS_AT) & (IS_ANSWER | OPCODE | ERROR)) != IS_ANSWER) return;
  if (!is_wanted(name)) return;
  for (int left = get16(text + 6); left > 0; left--) {
    at = skip_name(text, bytes, at);
    if (at + 10 > bytes) return;
    int type = get16(text + at);
    size_t length = get16(text + at + 8);
    at += 10;
    if (at + length > bytes) return;
    if (type == A && length == 4) learn(text + at, 0, name);
    if (type == AAAA && length == 16) learn(text + at, 1, name);
    at += length;
  }
}

/* Replaces a field in the head of a question or an answer, and corrects the checksum. */
static void set_field(struct packet *one, size_t offset, uint16_t value) {
  uint8_t *sum = one->load + 6, *at = one->load + 8 + offset;
  uint32_t fresh = (uint16_t)~get16(sum) + (uint16_t)~get16(at) + value;
  while (fresh >> 16) fresh = (fresh & 0xffff) + (fresh >> 16);
  if (get16(sum)) put16(sum, fresh == 0xffff ? 0xffff : ~fresh);
  put16(at, value);
}

static int is_same(const struct question *asked, uint16_t port, int is_v6, const char *name) {
  return asked->port == port && asked->is_v6 == is_v6 && !strcasecmp(asked->name, name);
}

/* Returns a place for a question. Few equal ones may be under way, or a guess could fit many. */
static struct question *place_for(uint16_t port, int is_v6, const char *name, int64_t time) {
  struct question *oldest = 0;
  int same = 0;
  for (struct question *asked = questions; asked < questions + MAX_QUESTIONS; asked++) {
    if (asked->until < time || !is_same(asked, port, is_v6, name)) continue;
    same++;
    if (!oldest || asked->until < oldest->until) oldest = asked;
  }
  if (same >= MAX_SAME) return oldest;
  next_question = (next_question + 1) % MAX_QUESTIONS;
  return &questions[next_question];
}

int ask_name(struct packet *one) {
  const uint8_t *text = one->load + 8;
  uint16_t port = get16(one->load);
  int64_t time = now();
  char name[NAME_BYTES];
  if (!read_question(text, one->load_bytes - 8, name)) return 0;
  struct question *asked = place_for(port, one->is_v6, name, time);
  if (getrandom(&asked->own_id, 2, 0) != 2) return 0;
  strcpy(asked->name, name);
  asked->port = port, asked->id = get16(text), asked->is_v6 = one->is_v6;
  asked->until = time + QUESTION_SECONDS;
  set_field(one, ID_AT, asked->own_id);
  return 1;
}

int hear_name(struct packet *one) {
  const uint8_t *text = one->load + 8;
  size_t bytes = one->load_bytes - 8;
  uint16_t port = get16(one->load + 2);
  int64_t time = now();
  char name[NAME_BYTES];
  size_t end = read_question(text, bytes, name);
  if (time > strange_until) strange = 0, strange_until = time + KNOWN_SECONDS;
  for (struct question *asked = questions; end && asked < questions + MAX_QUESTIONS; asked++) {
    if (asked->until < time || asked->own_id != get16(text)) continue;
    if (!is_same(asked, port, one->is_v6, name)) continue;
    asked->until = 0;
    if (strange < MAX_STRANGE) learn_answer(text, bytes);
    set_field(one, ID_AT, asked->id);
    /* The addresses in later parts are not read here, so the guest has to ask again by TCP. */
    if (one->is_part) set_field(one, FLAGS_AT, get16(text + FLAGS_AT) | IS_TRUNCATED);
    return 1;
  }
  strange++;
  return 0;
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
