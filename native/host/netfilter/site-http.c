/*
 * Finds the host of each HTTP/1 request (RFC 9112). Whatever servers could divide into requests in
 * different ways is refused. The responses are followed too, because only the server can agree to
 * another protocol, and the text of a body must not count as that agreement.
 */
#define _GNU_SOURCE
#include "site-readers.h"
#include <ctype.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

/* The parts of a message. Only responses have the last two, which never end. */
enum { FIRST_LINE, HEADERS, BODY, CHUNK_SIZE, CHUNK, CHUNK_END, TRAILERS, BODY_UNTIL_CLOSE, UNREADABLE };
/* What the latest request proposes. The guest's bytes in a tunnel or a web protocol can name other sites. */
enum { NO_SWITCH, TUNNEL, WEB_UPGRADE, OTHER_UPGRADE };
enum { SWITCHING_PROTOCOLS = 101, OK = 200, NO_CONTENT = 204, NOT_MODIFIED = 304 };
enum { MAX_LENGTH_DIGITS = 16 };

static const char DIGITS[] = "0123456789", HEX_DIGITS[] = "0123456789abcdefABCDEF";
static const char MALFORMED[] = "the request is malformed";
static const char AMBIGUOUS_LENGTH[] = "the request's length is ambiguous";
static const char BARE_LINE_END[] = "the request's lines do not end with CR LF";

static int is_token(uint8_t byte) { return isalnum(byte) || (byte && strchr("!#$%&'*+-.^_`|~", byte)); }
static int equals(const struct site_text *text, const char *other) { return !strcmp(text->kept, other); }
static int has_prefix(const char *text, const char *prefix) { return !strncasecmp(text, prefix, strlen(prefix)); }
static int is_truncated(const struct site_text *text) { return text->bytes > KEPT_TEXT_BYTES; }
static void clear_text(struct site_text *text) { text->bytes = *text->kept = 0; }

/* The framing of requests and responses. */

static void end_message(struct http_message *message) { *message = (struct http_message){0}; }
static int is_in_data(const struct http_message *message) { return message->part == BODY || message->part == CHUNK; }

static void begin_body(struct http_message *message) {
  if (message->is_chunked) message->part = CHUNK_SIZE;
  else if (message->left) message->part = BODY;
  else end_message(message);
}

static size_t skip_data(struct http_message *message, size_t bytes) {
  if (bytes > message->left) bytes = message->left;
  message->left -= bytes;
  if (message->left) return bytes;
  if (message->part == CHUNK) message->part = CHUNK_END;
  else end_message(message);
  return bytes;
}

/* Leaves the field's name in the line, and returns its value, or 0 if the line is no field. */
static const char *split_field(struct site_text *line) {
  char *value = line->kept;
  while (is_token(*value)) value++;
  if (value == line->kept || *value != ':') return 0;
  *value++ = 0;
  for (char *end = value + strlen(value); end > value && isblank((uint8_t)end[-1]);) *--end = 0;
  return value + strspn(value, " \t");
}

/* Returns 0 if the field makes the message's length ambiguous. */
static int read_framing_field(struct http_message *message, const char *value) {
  const struct site_text *name = &message->line;
  if (!strcasecmp(name->kept, "upgrade")) {
    message->has_upgrade = 1;
    if (is_truncated(name) || strcasestr(value, "h2") || strcasestr(value, "http") || strcasestr(value, "tls"))
      message->upgrades_to_web = 1;
  }
  int is_coding = !strcasecmp(name->kept, "transfer-encoding");
  if (!is_coding && strcasecmp(name->kept, "content-length")) return 1;
  if (message->has_length || message->is_chunked || is_truncated(name)) return 0;
  if (is_coding) return message->is_chunked = !strcasecmp(value, "chunked");
  size_t digits = strspn(value, DIGITS);
  message->has_length = 1, message->left = strtoull(value, 0, 10);
  return digits && digits <= MAX_LENGTH_DIGITS && !value[digits];
}

/* Some servers read a quoted string beyond the end of its line. */
static int has_open_quote(const char *text) {
  int is_open = 0;
  for (; *text; text++) {
    if (*text == '"') is_open = !is_open;
    else if (is_open && *text == '\\' && text[1]) text++;
  }
  return is_open;
}

/* Takes a line of a chunked body, and returns whether the line is valid. */
static int read_chunk_line(struct http_message *message) {
  struct site_text *line = &message->line;
  if (message->part == CHUNK_END) {
    message->part = CHUNK_SIZE;
    return !line->bytes;
  }
  if (message->part == TRAILERS) {
    if (line->bytes) return split_field(line) && strcasecmp(line->kept, "host");
    end_message(message);
    return 1;
  }
  size_t digits = strspn(line->kept, HEX_DIGITS);
  const char *rest = line->kept + digits + strspn(line->kept + digits, " ");
  message->left = strtoull(line->kept, 0, 16);
  message->part = message->left ? CHUNK : TRAILERS;
  /* A larger size overflows in some servers. */
  return digits && digits <= MAX_LENGTH_DIGITS && message->left <= UINT32_MAX && !is_truncated(line) &&
         (!*rest || (*rest == ';' && !has_open_quote(rest)));
}

/* Requests. */

static void check_authority(struct site_check *check, const char *text, size_t bytes) {
  const char *colon = memchr(text, ':', bytes);
  int has_port = colon && colon + 1 + strspn(colon + 1, DIGITS) == text + bytes;
  check_site_name(check, text, has_port ? (size_t)(colon - text) : bytes);
}

static int is_path(const struct site_text *target) { return *target->kept == '/' || equals(target, "*"); }

static void check_target(struct site_check *check) {
  const struct request_line *line = &check->http.first;
  const char *authority = line->target.kept;
  int is_tunnel = equals(&line->method, "CONNECT");
  if (is_path(&line->target)) return;
  if (!is_tunnel) {
    while (isalpha((uint8_t)*authority)) authority++;
    if (!has_prefix(authority, "://")) return refuse_unknown_site(check, MALFORMED);
    authority += strlen("://");
  }
  size_t bytes = strcspn(authority, is_tunnel ? "" : "/?");
  if (!authority[bytes] && is_truncated(&line->target)) return refuse_unknown_site(check, MALFORMED);
  check_authority(check, authority, bytes);
}

/* Whether a tolerant server would take the line so far for a request, even without a version. */
static int resembles_request(const struct request_line *line) {
  static const char methods[][8] = {"GET", "HEAD", "POST", "PUT", "PATCH", "DELETE"};
  const char *target = line->target.kept;
  /* The preface of HTTP/2 counts as another protocol, because its headers are compressed. */
  if (equals(&line->method, "PRI") && equals(&line->target, "*")) return has_prefix(line->version.kept, "HTTP/1");
  if (has_prefix(line->version.kept, "HTTP/")) return 1;
  if (*target != '/' && !has_prefix(target, "http://") && !has_prefix(target, "https://")) return 0;
  for (size_t at = 0; at < sizeof methods / sizeof *methods; at++)
    if (equals(&line->method, methods[at])) return 1;
  return 0;
}

static void end_request_line(struct site_check *check, int has_cr) {
  struct request_line *line = &check->http.first;
  int has_version = equals(&line->version, "HTTP/1.1") || equals(&line->version, "HTTP/1.0");
  if (!line->words) check->is_approved = !line->is_irregular;
  else if (!check->is_recognized) {
    int is_ssh = has_prefix(line->method.kept, "SSH-") && !strchr(line->target.kept, '/');
    if (is_ssh && check->expects_web) check->protocol = AWAITS_SSH_SERVER, check->is_approved = 1;
    else handle_other_protocol(check);
  } else if (line->is_irregular || line->words != 3 || !has_version) refuse_unknown_site(check, MALFORMED);
  else if (!has_cr) refuse_unknown_site(check, BARE_LINE_END);
  else {
    check->http.request.part = HEADERS;
    check_target(check);
  }
}

static void read_request_line(struct site_check *check, uint8_t byte, int is_after_cr) {
  struct request_line *line = &check->http.first;
  if (byte == '\n') return end_request_line(check, is_after_cr);
  if (is_after_cr) line->is_irregular = 1;
  if (isspace(byte)) {
    if (byte != '\r' && (byte != ' ' || !line->is_in_word)) line->is_irregular = 1;
    line->is_in_word = 0;
    return;
  }
  if (!line->is_in_word && line->words <= 3) line->words++;
  line->is_in_word = 1;
  if (line->words <= 3)
    append_site_text(line->words == 1 ? &line->method : line->words == 2 ? &line->target : &line->version, byte);
  if (iscntrl(byte) || (line->words == 1 && !is_token(byte))) {
    line->is_irregular = 1;
    if (check->is_recognized) return refuse_unknown_site(check, MALFORMED);
    if (!byte || (line->words == 1 && !has_prefix(line->method.kept, "SSH-"))) return handle_other_protocol(check);
  }
  if (!check->is_recognized) check->is_recognized = resembles_request(line);
}

static void read_request_field(struct site_check *check) {
  struct http_message *request = &check->http.request;
  const char *value = split_field(&request->line);
  if (!value) return refuse_unknown_site(check, "a header of the request is folded or malformed");
  if (!read_framing_field(request, value)) return refuse_unknown_site(check, AMBIGUOUS_LENGTH);
  if (strcasecmp(request->line.kept, "host")) return;
  if (request->has_host++) return refuse_unknown_site(check, "the request has several Host headers");
  if (is_truncated(&request->line)) return refuse_unknown_site(check, MALFORMED);
  check_authority(check, value, strlen(value));
}

static void end_request_head(struct site_check *check) {
  struct http_reader *http = &check->http;
  struct http_message *request = &http->request;
  int is_tunnel = equals(&http->first.method, "CONNECT");
  if (!request->has_host && is_path(&http->first.target))
    return refuse_unknown_site(check, "the request has no Host header");
  if (request->is_chunked ? is_tunnel || equals(&http->first.version, "HTTP/1.0") : is_tunnel && request->left)
    return refuse_unknown_site(check, AMBIGUOUS_LENGTH);
  if (is_tunnel) http->proposed_switch = TUNNEL;
  else if (request->has_upgrade) http->proposed_switch = request->upgrades_to_web ? WEB_UPGRADE : OTHER_UPGRADE;
  if (http->requests - http->responses == MAX_PIPELINED) http->response.part = UNREADABLE;
  size_t place = http->requests++ % MAX_PIPELINED;
  http->is_head[place / 8] &= ~(1 << place % 8);
  http->is_head[place / 8] |= equals(&http->first.method, "HEAD") << place % 8;
  http->first = (struct request_line){0};
  check->is_approved = 1;
  begin_body(request);
}

static void end_later_line(struct site_check *check) {
  struct http_message *request = &check->http.request;
  if (request->part != HEADERS) {
    if (read_chunk_line(request)) check->is_approved = 1;
    else refuse_unknown_site(check, MALFORMED);
  } else if (request->line.bytes) read_request_field(check);
  else end_request_head(check);
  clear_text(&request->line);
}

size_t read_guest_http(struct site_check *check, const uint8_t *data, size_t bytes) {
  struct http_reader *http = &check->http;
  struct http_message *request = &http->request;
  if (is_in_data(request)) {
    check->is_approved = 1;
    return skip_data(request, bytes);
  }
  if (request->part == FIRST_LINE && http->proposed_switch) {
    if (http->is_switched) check->protocol = http->proposed_switch == OTHER_UPGRADE ? NOT_READ : NO_BYTES_YET;
    if (http->is_switched || awaits_http_responses(http)) return 0;
    http->proposed_switch = NO_SWITCH;
  }
  int is_after_cr = request->is_after_cr;
  request->is_after_cr = *data == '\r';
  if (request->part == FIRST_LINE) read_request_line(check, *data, is_after_cr);
  else if (is_after_cr != (*data == '\n')) refuse_unknown_site(check, BARE_LINE_END);
  else if (*data == '\n') end_later_line(check);
  else if (!iscntrl(*data) || *data == '\t') append_site_text(&request->line, *data);
  else if (*data != '\r') refuse_unknown_site(check, MALFORMED);
  return 1;
}

/* Responses. The functions for lines return 0 if the responses cannot be followed any further. */

static int read_status_line(struct http_reader *http) {
  const struct site_text *line = &http->response.line;
  const char *status = strchr(line->kept, ' ');
  if (!line->bytes) return 1;
  if (!has_prefix(line->kept, "HTTP/1.") || !status || strspn(status + 1, DIGITS) != 3) return 0;
  http->status = atoi(status), http->response.part = HEADERS;
  return http->responses < http->requests;
}

static int end_response_head(struct http_reader *http) {
  struct http_message *response = &http->response;
  int status = http->status, proposed = http->responses + 1 == http->requests ? http->proposed_switch : NO_SWITCH;
  if (status == SWITCHING_PROTOCOLS) return http->is_switched = proposed && response->has_upgrade;
  if (proposed == TUNNEL && status / 100 == OK / 100) return http->is_switched = 1;
  size_t place = http->responses % MAX_PIPELINED;
  int is_head = http->is_head[place / 8] >> place % 8 & 1;
  if (status >= OK) http->responses++;
  if (status < OK || status == NO_CONTENT || status == NOT_MODIFIED || is_head) end_message(response);
  else if (response->has_length || response->is_chunked) begin_body(response);
  else response->part = BODY_UNTIL_CLOSE;
  return 1;
}

static int read_response_line(struct http_reader *http) {
  struct http_message *response = &http->response;
  if (response->part == FIRST_LINE) return read_status_line(http);
  if (response->part != HEADERS) return read_chunk_line(response);
  if (!response->line.bytes) return end_response_head(http);
  const char *value = split_field(&response->line);
  return !value || read_framing_field(response, value);
}

void follow_http_server(struct http_reader *http, const uint8_t *data, size_t bytes) {
  struct http_message *response = &http->response;
  for (size_t at = 0; at < bytes && !http->is_switched && response->part < BODY_UNTIL_CLOSE;) {
    if (is_in_data(response)) {
      at += skip_data(response, bytes - at);
      continue;
    }
    uint8_t byte = data[at++];
    if (byte == '\n') {
      if (!read_response_line(http)) response->part = UNREADABLE;
      clear_text(&response->line);
    } else if (byte != '\r') append_site_text(&response->line, byte);
  }
}

static int has_all_responses(const struct http_reader *http) {
  return http->responses == http->requests && http->response.part == FIRST_LINE;
}

int awaits_http_responses(const struct http_reader *http) {
  return http->request.part <= HEADERS && http->response.part != UNREADABLE && !has_all_responses(http);
}

int can_insert_http_response(const struct http_reader *http) {
  return http->request.part <= HEADERS && has_all_responses(http);
}
