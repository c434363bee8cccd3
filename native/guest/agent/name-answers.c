/* Answers DNS queries from the table of the networks' members. */
#define _GNU_SOURCE
#include "names.h"
#include <arpa/inet.h>
#include <ctype.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { A = 1, PTR = 12, MX = 15, AAAA = 28, ANY = 255, INTERNET = 1 };
enum { IS_RESPONSE = 0x8000, OPCODE = 0x7800, IS_TRUNCATED = 0x200, WANTS_RECURSION = 0x100 };
enum { OFFERS_RECURSION = 0x80, FORMAT_ERROR = 1, SERVER_FAILURE = 2 };
enum { FLAGS_AT = 2, QUESTIONS_AT = 4, ANSWERS_AT = 6, RECORD_HEAD_BYTES = 12, NAME_POINTER = 0xc000 };
/* The time to live is docker's. */
enum { NAME_BYTES = 256, LABEL_BYTES = 63, MAX_ADDRESSES = 256, TTL_SECONDS = 600 };

struct entry { char *rank, *network, *names; uint8_t address[4]; };

unsigned first_turn;

static unsigned get16(const uint8_t *at) { return at[0] << 8 | at[1]; }
static void put16(uint8_t *at, unsigned value) { at[0] = value >> 8, at[1] = value; }

/* Returns where the only question ends, or 0. */
static size_t read_question(const uint8_t *query, size_t bytes, char name[NAME_BYTES]) {
  size_t at = DNS_HEAD_BYTES, length = 0;
  if (get16(query + QUESTIONS_AT) != 1) return 0;
  while (at < bytes && query[at]) {
    size_t label = query[at++];
    if (label > LABEL_BYTES || at + label >= bytes || length + label + 2 > NAME_BYTES) return 0;
    if (length) name[length++] = '.';
    /* No name of the table has a space. */
    for (; label--; at++) name[length++] = query[at] && query[at] != '.' ? tolower(query[at]) : ' ';
  }
  name[length] = 0;
  return at + 5 <= bytes ? at + 5 : 0;
}

static size_t begin_response(const uint8_t *query, size_t end, uint8_t *response, int error) {
  unsigned kept = get16(query + FLAGS_AT) & (OPCODE | WANTS_RECURSION);
  memcpy(response, query, end);
  memset(response + QUESTIONS_AT, 0, DNS_HEAD_BYTES - QUESTIONS_AT);
  put16(response + FLAGS_AT, kept | IS_RESPONSE | OFFERS_RECURSION | error);
  put16(response + QUESTIONS_AT, end > DNS_HEAD_BYTES);
  return end;
}

/* Returns the new end of the response. */
static size_t add_record(uint8_t *response, size_t end, size_t room, int type, const void *data,
                         size_t bytes) {
  if (end + RECORD_HEAD_BYTES + bytes > room) {
    put16(response + FLAGS_AT, get16(response + FLAGS_AT) | IS_TRUNCATED);
    return end;
  }
  const unsigned head[] = {NAME_POINTER | DNS_HEAD_BYTES, type, INTERNET, 0, TTL_SECONDS, bytes};
  for (size_t i = 0; i < sizeof head / sizeof *head; i++, end += 2) put16(response + end, head[i]);
  memcpy(response + end, data, bytes);
  put16(response + ANSWERS_AT, get16(response + ANSWERS_AT) + 1);
  return end + bytes;
}

static int read_entry(char **table, struct entry *entry) {
  char *line = strsep(table, "\n");
  entry->rank = strsep(&line, " ");
  char *address = strsep(&line, " ");
  entry->network = strsep(&line, " ");
  entry->names = line;
  return line && inet_pton(AF_INET, address, entry->address) == 1;
}

/* Each name also counts as NAME.NETWORK. */
static int has_name(struct entry entry, const char *wanted) {
  for (char *name; (name = strsep(&entry.names, " "));) {
    if (strncasecmp(wanted, name, strlen(name))) continue;
    const char *rest = wanted + strlen(name);
    if (!*rest || (*rest == '.' && !strcasecmp(rest + 1, entry.network))) return 1;
  }
  return 0;
}

/* Returns the number of addresses. Only the first rank that has the name counts. */
static int find_addresses(char *table, const char *name, uint8_t found[MAX_ADDRESSES][4]) {
  int count = 0;
  const char *rank = 0;
  for (struct entry entry; count < MAX_ADDRESSES && read_entry(&table, &entry);) {
    if (rank && strcmp(rank, entry.rank)) break;
    if (has_name(entry, name)) rank = entry.rank, memcpy(found[count++], entry.address, 4);
  }
  return count;
}

/* Returns the bytes of the labels, or 0 if DNS cannot express the name. */
static size_t encode_name(const char *name, const char *network, char labels[NAME_BYTES]) {
  size_t length = snprintf(labels, NAME_BYTES, ".%s.%s", name, network);
  if (length >= NAME_BYTES - 1) return 0;
  for (size_t at = 0, label; at < length; at += label + 1) {
    label = strcspn(labels + at + 1, ".");
    if (!label || label > LABEL_BYTES) return 0;
    labels[at] = label;
  }
  return length + 1;
}

/* Returns the bytes of the name of the address that `reversed` stands for, or 0. That is the first
 * name of the address's last entry, because links come before members. */
static size_t find_pointer(char *table, const char *reversed, char labels[NAME_BYTES]) {
  struct entry last = {0};
  for (struct entry entry; read_entry(&table, &entry);) {
    const uint8_t *part = entry.address;
    snprintf(labels, NAME_BYTES, "%d.%d.%d.%d.in-addr.arpa", part[3], part[2], part[1], part[0]);
    if (!strcmp(labels, reversed)) last = entry;
  }
  size_t bytes = 0;
  while (!bytes && last.names) bytes = encode_name(strsep(&last.names, " "), last.network, labels);
  return bytes;
}

/* With one counter, a client that alternates between two names would always get the same order. */
static unsigned next_turn(const char *name) {
  static _Atomic unsigned turns[251];
  unsigned hash = 0;
  while (*name) hash = hash * 31 + *name++;
  return turns[hash % (sizeof turns / sizeof *turns)]++;
}

size_t answer_query(char *table, const uint8_t *query, size_t bytes, uint8_t *response, size_t room) {
  char name[NAME_BYTES], labels[NAME_BYTES];
  uint8_t found[MAX_ADDRESSES][4];
  size_t end = read_question(query, bytes, name);
  if (!end) return begin_response(query, DNS_HEAD_BYTES, response, FORMAT_ERROR);
  if (get16(query + FLAGS_AT) & OPCODE || get16(query + end - 2) != INTERNET) return 0;
  int type = get16(query + end - 4);
  begin_response(query, end, response, 0);
  if (type == PTR) {
    size_t length = find_pointer(table, name, labels);
    return length ? add_record(response, end, room, PTR, labels, length) : 0;
  }
  int count = find_addresses(table, name, found);
  /* An empty answer makes clients use the IPv4 address, and keeps the name from other servers. */
  if (count && (type == AAAA || type == MX)) return end;
  if (!count || (type != A && type != ANY)) return 0;
  int first = (first_turn + next_turn(name)) % count;
  for (int i = 0; i < count; i++) end = add_record(response, end, room, A, found[(first + i) % count], 4);
  return end;
}

size_t answer_failure(const uint8_t *query, size_t bytes, uint8_t *response) {
  char name[NAME_BYTES];
  size_t end = read_question(query, bytes, name);
  return begin_response(query, end ? end : DNS_HEAD_BYTES, response, SERVER_FAILURE);
}
