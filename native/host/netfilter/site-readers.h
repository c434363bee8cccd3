/* The state of a site check, which its readers of TLS and HTTP share. */
#ifndef SITE_READERS_H
#define SITE_READERS_H

#include "site-check.h"

enum { MAX_SITE_BYTES = 253, KEPT_TEXT_BYTES = 287, MAX_PIPELINED = 1024, RECORD_HEAD_BYTES = 5 };
enum { CIPHER_CHANGE_RECORD = 20, ALERT_RECORD, HANDSHAKE_RECORD, DATA_RECORD };

/* The beginning of a word or line, with room for a scheme, a name and a port. `bytes` counts all of it. */
struct site_text { size_t bytes; char kept[KEPT_TEXT_BYTES + 1]; };

struct tls_record { uint8_t head[RECORD_HEAD_BYTES]; size_t head_bytes, left; };

struct tls_hello {
  int field, has_name;
  /* Offsets in the handshake message. */
  uint32_t at, field_end, extension_end, end;
  uint32_t number, extension;
  struct site_text name;
};

struct tls_reader {
  struct tls_record guest, server;
  struct tls_hello hello;
  int has_first_hello, server_reply;
  size_t server_hello_bytes;
};

struct http_message {
  int part, is_after_cr, has_host, has_length, is_chunked, has_upgrade, upgrades_to_web;
  uint64_t left;
  struct site_text line;
};

struct request_line {
  int words, is_in_word, is_irregular;
  struct site_text method, target, version;
};

struct http_reader {
  struct request_line first;
  struct http_message request, response;
  uint64_t requests, responses;
  /* A bit for each request that awaits its response: the response to HEAD has no body. */
  uint8_t is_head[MAX_PIPELINED / 8];
  int status, proposed_switch, is_switched;
};

enum site_protocol { NO_BYTES_YET, READS_TLS, READS_HTTP, AWAITS_SSH_SERVER, NOT_READ };

struct site_check {
  site_judge *judge;
  void *context;
  enum site_protocol protocol;
  /* Until the reader has recognized its protocol, the bytes may belong to another protocol. */
  int is_recognized;
  /* Web servers skip various prefixes, so unknown protocols are refused on their ports. */
  int expects_web;
  int has_passed_bytes, is_refused, waits_for_server;
  /* Bytes that were read since the last approval, and how many of them the caller still has. */
  size_t unapproved_bytes, held_bytes;
  int is_approved;
  char greeting[4];
  size_t greeting_bytes;
  char site[MAX_SITE_BYTES + 1], refusal[640];
  union { struct tls_reader tls; struct http_reader http; };
};

/* site-check.c */
void append_site_text(struct site_text *, uint8_t byte);
/* Asks the judge about a name as the guest has spelled it, and refuses the connection if need be. */
void check_site_name(struct site_check *, const char *name, size_t bytes);
/* Refuses a connection whose site is uncertain. */
void refuse_unknown_site(struct site_check *, const char *reason);
void handle_other_protocol(struct site_check *);

/*
 * The readers take some of the guest's bytes and return their number, or 0 to wait for the server.
 * They set `is_approved` if everything up to there may pass.
 */
size_t read_guest_tls(struct site_check *, const uint8_t *data, size_t bytes);
size_t read_guest_http(struct site_check *, const uint8_t *data, size_t bytes);
void follow_tls_server(struct tls_reader *, const uint8_t *data, size_t bytes);
void follow_http_server(struct http_reader *, const uint8_t *data, size_t bytes);
/* Whether responses to complete requests are still to come. */
int awaits_http_responses(const struct http_reader *);
/* Whether the guest would take the next bytes for the response to its latest request. */
int can_insert_http_response(const struct http_reader *);

#endif
