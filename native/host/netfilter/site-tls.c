/*
 * Finds the server name in each ClientHello (RFC 8446, 4.1.2, and RFC 6066, 3). A server can ask for a
 * second hello, which might have another name, so the reader stays until it has seen the server's reply.
 * An encrypted inner hello cannot be told from the decoy that browsers send, so the outer name decides.
 */
#include "site-readers.h"

enum { CLIENT_HELLO = 1, SERVER_HELLO = 2, MAJOR_VERSION = 3, SERVER_NAME_EXTENSION = 0, HOST_NAME = 0 };
enum { RANDOM_AT = 6, RANDOM_BYTES = 32 };
enum { NO_REPLY, ACCEPTED, RETRY_REQUESTED, NOT_TLS };
/* The fields of a hello, in their order. */
enum {
  MESSAGE_TYPE, MESSAGE_LENGTH, VERSION_AND_RANDOM, SESSION_LENGTH, SESSION, CIPHERS_LENGTH, CIPHERS,
  COMPRESSIONS_LENGTH, COMPRESSIONS, EXTENSIONS_LENGTH, EXTENSION_TYPE, EXTENSION_LENGTH, EXTENSION,
  NAMES_LENGTH, NAME_TYPE, NAME_LENGTH, NAME, COMPLETE,
};

/* A ServerHello with these random bytes is a HelloRetryRequest. */
static const uint8_t retry_random[RANDOM_BYTES] = {
  0xcf, 0x21, 0xad, 0x74, 0xe5, 0x9a, 0x61, 0x11, 0xbe, 0x1d, 0x8c, 0x02, 0x1e, 0x65, 0xb8, 0x91,
  0xc2, 0xa2, 0x11, 0x16, 0x7a, 0xbb, 0x8c, 0x5e, 0x07, 0x9e, 0x09, 0xe2, 0xc8, 0xa8, 0x33, 0x9c,
};

/* Returns whether the field fits into the message. */
static int expect(struct tls_hello *hello, int field, uint32_t bytes) {
  hello->field = field, hello->field_end = hello->at + bytes, hello->number = 0;
  return field == MESSAGE_LENGTH || hello->field_end <= hello->end;
}

/* Returns 0 for a hello that is malformed or has several names. */
static int end_field(struct tls_hello *hello) {
  uint32_t number = hello->number, announced_end = hello->at + number;
  int next = hello->field + 1;
  switch (hello->field) {
  case MESSAGE_TYPE: return number == CLIENT_HELLO && expect(hello, next, 3);
  case MESSAGE_LENGTH:
    hello->end = announced_end;
    return hello->end < MAX_UNCHECKED_BYTES && expect(hello, next, 2 + RANDOM_BYTES);
  case VERSION_AND_RANDOM: case CIPHERS: return expect(hello, next, 1);
  case SESSION: case COMPRESSIONS: return expect(hello, next, 2);
  case SESSION_LENGTH: case CIPHERS_LENGTH: case COMPRESSIONS_LENGTH: return expect(hello, next, number);
  case EXTENSIONS_LENGTH: return announced_end == hello->end && expect(hello, next, 2);
  case EXTENSION_TYPE:
    hello->extension = number;
    return expect(hello, next, 2);
  case EXTENSION_LENGTH:
    if (hello->extension != SERVER_NAME_EXTENSION) return expect(hello, next, number);
    hello->extension_end = announced_end;
    return !hello->has_name++ && expect(hello, NAMES_LENGTH, 2);
  case NAMES_LENGTH: return announced_end == hello->extension_end && expect(hello, next, 1);
  case NAME_TYPE: return number == HOST_NAME && expect(hello, next, 2);
  case NAME_LENGTH: return announced_end == hello->extension_end && expect(hello, next, number);
  default: return hello->at == hello->end ? expect(hello, COMPLETE, 0) : expect(hello, EXTENSION_TYPE, 2);
  }
}

static int read_hello(struct tls_hello *hello, uint8_t byte) {
  if (hello->field == NAME) append_site_text(&hello->name, byte);
  hello->number = hello->number << 8 | byte, hello->at++;
  while (hello->field != COMPLETE && hello->at >= hello->field_end)
    if (!end_field(hello)) return 0;
  return 1;
}

/* Returns 0 once the bytes cannot be a record's header. */
static int read_record_head(struct tls_record *record, uint8_t byte) {
  record->head[record->head_bytes++] = byte;
  if (record->head_bytes == 1) return byte >= CIPHER_CHANGE_RECORD && byte <= DATA_RECORD;
  if (record->head_bytes == 2) return byte == MAJOR_VERSION;
  if (record->head_bytes < RECORD_HEAD_BYTES) return 1;
  record->left = record->head[3] << 8 | byte;
  return record->left > 0;
}

static size_t take_from_record(struct tls_record *record, size_t bytes) {
  if (bytes > record->left) bytes = record->left;
  record->left -= bytes;
  if (!record->left) record->head_bytes = 0;
  return bytes;
}

static void handle_malformed(struct site_check *check) {
  if (check->is_recognized) refuse_unknown_site(check, "the TLS handshake is malformed");
  else handle_other_protocol(check);
}

static void end_hello(struct site_check *check) {
  struct tls_reader *tls = &check->tls;
  /* The rest of the record would be another handshake message. */
  if (tls->guest.left) return handle_malformed(check);
  check_site_name(check, tls->hello.name.kept, tls->hello.name.bytes);
  if (check->is_refused) return;
  /* A server asks for at most one more hello. */
  if (tls->has_first_hello) check->protocol = NOT_READ;
  tls->hello = (struct tls_hello){0};
  tls->has_first_hello = check->is_approved = 1;
}

size_t read_guest_tls(struct site_check *check, const uint8_t *data, size_t bytes) {
  struct tls_reader *tls = &check->tls;
  struct tls_record *record = &tls->guest;
  if (tls->server_reply == ACCEPTED) {
    check->protocol = NOT_READ;
    return 0;
  }
  int is_handshake = (record->head_bytes ? *record->head : *data) == HANDSHAKE_RECORD;
  int is_between_hellos = tls->has_first_hello && !tls->hello.at;
  if (is_between_hellos && is_handshake && tls->server_reply == NO_REPLY) return 0;
  /* Early data does not wait for the server. */
  check->is_approved = is_between_hellos && !is_handshake;
  if (tls->server_reply == NOT_TLS) handle_malformed(check);
  else if (!record->left) {
    if (!read_record_head(record, *data)) handle_malformed(check);
    /* With a third byte of 0, this may be a little-endian length, as MySQL and MongoDB send. */
    else if (record->head_bytes == 3 && *data) check->is_recognized = 1;
  } else if (check->is_approved) return take_from_record(record, bytes);
  else if (!is_handshake || !read_hello(&tls->hello, *data)) handle_malformed(check);
  else {
    check->is_recognized = 1;
    take_from_record(record, 1);
    if (tls->hello.field == COMPLETE) end_hello(check);
  }
  return 1;
}

static void read_server_hello(struct tls_reader *tls, uint8_t byte) {
  size_t at = tls->server_hello_bytes++;
  if (!at && byte != SERVER_HELLO) tls->server_reply = NOT_TLS;
  if (at < RANDOM_AT) return;
  if (byte != retry_random[at - RANDOM_AT]) tls->server_reply = ACCEPTED;
  else if (at + 1 == RANDOM_AT + RANDOM_BYTES) tls->server_reply = RETRY_REQUESTED;
}

void follow_tls_server(struct tls_reader *tls, const uint8_t *data, size_t bytes) {
  struct tls_record *record = &tls->server;
  if (!tls->has_first_hello) return;
  for (size_t at = 0; at < bytes && tls->server_reply != ACCEPTED && tls->server_reply != NOT_TLS; at++) {
    if (record->left) {
      if (*record->head == HANDSHAKE_RECORD && tls->server_reply == NO_REPLY) read_server_hello(tls, data[at]);
      take_from_record(record, 1);
    } else if (!read_record_head(record, data[at])) tls->server_reply = NOT_TLS;
  }
}
