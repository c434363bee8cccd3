/* Chooses the reader for a connection, and holds the guest's bytes back until that reader approves them. */
#include "site-readers.h"
#include <ctype.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { HTTP_PORT = 80, HTTPS_PORT = 443, FATAL_ALERT = 2, ACCESS_DENIED = 49 };

struct site_check *open_site_check(uint16_t port, site_judge *judge, void *context) {
  struct site_check *check = calloc(1, sizeof *check);
  if (!check) return 0;
  check->judge = judge, check->context = context;
  check->expects_web = port == HTTP_PORT || port == HTTPS_PORT;
  return check;
}

void append_site_text(struct site_text *text, uint8_t byte) {
  if (text->bytes < KEPT_TEXT_BYTES) text->kept[text->bytes] = byte, text->kept[text->bytes + 1] = 0;
  text->bytes++;
}

static void refuse(struct site_check *check, const char *reason, const char *detail) {
  check->is_refused = 1;
  snprintf(check->refusal, sizeof check->refusal,
           "HTTP/1.1 403 Forbidden\r\nContent-Type: text/plain\r\nContent-Length: %zu\r\n"
           "Connection: close\r\n\r\n%s%s\n", strlen(reason) + strlen(detail) + 1, reason, detail);
}

void refuse_unknown_site(struct site_check *check, const char *reason) {
  if (check->is_refused) return;
  check->judge(check->context, "");
  refuse(check, "templatecenter: the network rules allow only certain sites at this address, and ", reason);
}

/* A server might cut a name at any other character, and the name goes into the log. */
static int is_plain_name(const char *name, size_t bytes) {
  if (!bytes || bytes > MAX_SITE_BYTES) return 0;
  for (size_t at = 0; at < bytes; at++) {
    int separates_labels = name[at] == '.' && at && at + 1 < bytes && name[at - 1] != '.';
    if (!isalnum((uint8_t)name[at]) && name[at] != '-' && name[at] != '_' && !separates_labels) return 0;
  }
  return 1;
}

void check_site_name(struct site_check *check, const char *name, size_t bytes) {
  char site[sizeof check->site] = "";
  if (bytes && bytes <= sizeof site && name[bytes - 1] == '.') bytes--;
  if (!is_plain_name(name, bytes)) return refuse_unknown_site(check, "the request's host is not a domain");
  for (size_t at = 0; at < bytes; at++) site[at] = tolower(name[at]);
  if (check->judge(check->context, site)) strcpy(check->site, site);
  else refuse(check, "templatecenter: the network rules do not allow the site ", site);
}

void handle_other_protocol(struct site_check *check) {
  if (check->expects_web) refuse_unknown_site(check, "this port takes only HTTP/1, TLS and SSH");
  else check->protocol = NOT_READ, check->is_approved = 1;
}

static void choose_reader(struct site_check *check, uint8_t first) {
  check->is_recognized = 0;
  check->protocol = first >= CIPHER_CHANGE_RECORD && first <= DATA_RECORD ? READS_TLS : READS_HTTP;
  if (check->protocol == READS_TLS) memset(&check->tls, 0, sizeof check->tls);
  else memset(&check->http, 0, sizeof check->http);
}

/* Returns how many bytes were read. With 0, the protocol has changed or the server must speak. */
static size_t read_guest(struct site_check *check, const uint8_t *data, size_t bytes) {
  switch (check->protocol) {
  case NO_BYTES_YET:
    choose_reader(check, *data);
    return 0;
  case READS_TLS: return read_guest_tls(check, data, bytes);
  case READS_HTTP: return read_guest_http(check, data, bytes);
  case AWAITS_SSH_SERVER:
    if (check->greeting_bytes < sizeof check->greeting) return 0;
    if (!memcmp(check->greeting, "SSH-", sizeof check->greeting)) check->expects_web = 0;
    handle_other_protocol(check);
    return 0;
  default:
    check->is_approved = 1;
    return bytes;
  }
}

static int may_be_other_protocol(const struct site_check *check) {
  return !check->is_recognized && !check->expects_web;
}

long check_guest_bytes(struct site_check *check, const uint8_t *data, size_t bytes) {
  size_t at = check->held_bytes, passed = 0;
  while (at < bytes && !check->is_refused) {
    enum site_protocol before = check->protocol;
    check->is_approved = 0;
    size_t taken = read_guest(check, data + at, bytes - at);
    if (check->is_refused || (!taken && check->protocol == before)) break;
    at += taken, check->unapproved_bytes += taken;
    if (check->is_approved) passed = at, check->unapproved_bytes = 0;
    else if (check->unapproved_bytes >= MAX_UNCHECKED_BYTES && !may_be_other_protocol(check))
      refuse_unknown_site(check, "the request's headers are too long");
  }
  /* A short greeting of another protocol must not wait. No web server acts on so little. */
  if (!check->is_refused && may_be_other_protocol(check)) passed = at;
  check->held_bytes = at - passed, check->waits_for_server = at < bytes;
  if (passed) check->has_passed_bytes = 1;
  if (bytes - passed >= MAX_UNCHECKED_BYTES) {
    refuse_unknown_site(check, "the client has not waited for the server");
    return SITE_REFUSED;
  }
  if (!check->is_refused) return passed;
  /* The allowed requests of a pipeline get their responses before the refusal. */
  return check->protocol == READS_HTTP && awaits_http_responses(&check->http) ? (long)passed : SITE_REFUSED;
}

/* Unasked, a web server sends at most an error page, a TLS alert or the settings of HTTP/2. */
static int begins_other_greeting(uint8_t first) { return isgraph(first) && first != 'H' && first != '<'; }

void follow_server(struct site_check *check, const uint8_t *data, size_t bytes) {
  if (bytes && !check->greeting_bytes && !check->has_passed_bytes && begins_other_greeting(*data))
    check->expects_web = 0;
  for (size_t at = 0; at < bytes && check->greeting_bytes < sizeof check->greeting; at++)
    check->greeting[check->greeting_bytes++] = data[at];
  if (check->protocol == READS_TLS) follow_tls_server(&check->tls, data, bytes);
  if (check->protocol == READS_HTTP) follow_http_server(&check->http, data, bytes);
}

int waits_for_server(const struct site_check *check) { return check->waits_for_server; }

int is_site_still_allowed(const struct site_check *check) {
  return !*check->site || check->judge(check->context, check->site);
}

const uint8_t *describe_site_refusal(const struct site_check *check, size_t *bytes) {
  static const uint8_t alert[] = {ALERT_RECORD, 3, 3, 0, 2, FATAL_ALERT, ACCESS_DENIED};
  if (check->is_refused && check->protocol == READS_TLS) {
    *bytes = check->tls.server.head_bytes ? 0 : sizeof alert;
    return alert;
  }
  *bytes = check->protocol == READS_HTTP && can_insert_http_response(&check->http) ? strlen(check->refusal) : 0;
  return (const uint8_t *)check->refusal;
}
