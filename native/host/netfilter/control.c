/*
 * The connection to the daemon (../../network/filter-connection.ts): lines of text both ways. The
 * daemon sends rules (rules.c) and these commands:
 *
 *   rate BYTES        bytes a second in each direction; 0 for no limit
 *   port PORT         a forwarded port that may have connections already
 *   proxy PORT TOKEN  for proxy.c, until this connection ends; the filter asks with "proxy"
 *   sync [VERSION]    asks for "done SENT RECEIVED [VERSION [UNUSED]]": the bytes that have passed, and
 *                     from version 3 the milliseconds since a forwarded port was used, if one was
 *   subnet ADDRESS    at the start: the guest's range, unless that is 10.0.2.0/24
 *   server ADDRESS    at the start: a name server
 *
 * The filter reports "refused VERDICT PROTOCOL ADDRESS PORT [NAME]", and keeps some reports while the
 * daemon is away. A malformed line ends the connection, and a filter outlives its daemon's release. So
 * the name, which is "." if none was found, and these commands need both sides to have named version 2:
 *
 *   listen PORT                      QEMU may get one listener; 0 for a free port
 *   resolver 4|6 ADDRESS PORT SCOPE  the server behind 10.0.2.3 or fec0::3; the filter asks with "resolvers"
 */
#define _GNU_SOURCE
#include "netfilter.h"
#include <errno.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

enum { VERSION = 3, RESOLVERS_MS = 1000 };
enum { MALFORMED = -1, MORE, STARTED };

int control_fd = -1;
static char input[4096];
static size_t input_bytes;
static int responses_due, has_asked_for_proxy, wants_resolvers;
/* 0 until the daemon's first "sync". */
static int daemon_version;

static int take_line(char *verb) {
  char *value = strchrnul(verb, ' ');
  if (*value) *value++ = 0;
  if (!strcmp(verb, "start")) return STARTED;
  if (!strcmp(verb, "proxy")) return set_proxy(value) ? MORE : MALFORMED;
  if (!strcmp(verb, "subnet")) return set_subnet(value) ? MORE : MALFORMED;
  if (!strcmp(verb, "server")) return add_name_server(value) ? MORE : MALFORMED;
  if (!strcmp(verb, "resolver")) return set_resolver(value) ? MORE : MALFORMED;
  if (!strcmp(verb, "sync")) responses_due++, daemon_version = *value ? atoi(value) : 1;
  else if (!strcmp(verb, "listen")) grant_listener(atoi(value));
  else if (!strcmp(verb, "rate")) set_rate(strtoull(value, 0, 10));
  else if (!strcmp(verb, "port")) expect_forward(atoi(value));
  else if (!take_rule(verb, value)) return MALFORMED;
  /* New rules may refuse a destination for another reason. */
  if (!strcmp(verb, "end")) forget_reported(), end_denied_connections();
  return MORE;
}

/* The end of the input counts as malformed. */
static int read_lines(int fd) {
  ssize_t count = read(fd, input + input_bytes, sizeof input - input_bytes);
  if (count < 0 && (errno == EAGAIN || errno == EINTR)) return MORE;
  if (count <= 0) return MALFORMED;
  char *line = input, *last = input + input_bytes + count;
  int state = MORE;
  for (char *end; state == MORE && (end = memchr(line, '\n', last - line)); line = end + 1) {
    *end = 0;
    state = take_line(line);
  }
  memmove(input, line, input_bytes = last - line);
  return state;
}

int read_start(int fd) {
  int state;
  while ((state = read_lines(fd)) == MORE);
  return state == STARTED;
}

static void disconnect(void) {
  if (control_fd >= 0) close(control_fd);
  control_fd = -1, input_bytes = 0, responses_due = 0, has_asked_for_proxy = 0, daemon_version = 0;
  /* Another program may get the port. */
  proxy_port = 0;
}

/* The newest connection wins: it comes from the daemon that runs now. */
void accept_control(int listener) {
  int fd = accept4(listener, 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC);
  if (fd < 0) return;
  disconnect();
  control_fd = fd;
}

void read_control(void) {
  if (read_lines(control_fd) != MORE) disconnect();
}

/* A Unix socket takes a text this short whole or not at all. */
static int send_text(const char *text, size_t bytes) {
  if (write(control_fd, text, bytes) >= 0) return 1;
  if (errno != EAGAIN && errno != EINTR) disconnect();
  return 0;
}

static int needs_proxy(void) { return !has_asked_for_proxy && has_redirects(); }
static int needs_resolvers(void) { return wants_resolvers && daemon_version >= 2; }
static int has_reports(void) { return waiting_reports && daemon_version; }

int has_control_output(void) { return has_reports() || responses_due || needs_proxy() || needs_resolvers(); }

void write_control(void) {
  char line[MAX_LINE];
  if (control_fd < 0) return;
  for (; has_reports(); remove_report())
    if (!send_text(line, format_report(line, daemon_version >= 2))) return;
  if (needs_proxy() && !(has_asked_for_proxy = send_text("proxy\n", 6))) return;
  if (needs_resolvers() && (wants_resolvers = !send_text("resolvers\n", 10))) return;
  for (; responses_due; responses_due--) {
    int bytes = sprintf(line, "done %" PRIu64 " %" PRIu64, passed_bytes[GUEST], passed_bytes[HOST]);
    if (daemon_version >= 2) bytes += sprintf(line + bytes, " %d", daemon_version < VERSION ? daemon_version : VERSION);
    if (daemon_version >= 3 && forward_used_ms) bytes += sprintf(line + bytes, " %" PRId64, now_ms() - forward_used_ms);
    line[bytes++] = '\n';
    if (!send_text(line, bytes)) return;
  }
}

void refresh_resolvers(void) {
  static int64_t next;
  if (now_ms() >= next) wants_resolvers = 1, next = now_ms() + RESOLVERS_MS;
}
