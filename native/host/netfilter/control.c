/*
 * The connection to the daemon (../../network/filter-connection.ts): lines of text both ways. The
 * daemon sends rules (rules.c) and these commands:
 *
 *   rate BYTES    bytes a second in each direction; 0 for no limit
 *   port PORT     a forwarded port that may have connections already
 *   proxy PORT TOKEN  for redirects.c, until this connection ends; the filter asks with "proxy"
 *   sync          asks for "done SENT RECEIVED", the bytes that have passed
 *
 * A malformed line ends the connection. The filter reports "refused VERDICT PROTOCOL ADDRESS PORT",
 * and keeps some reports while the daemon is away.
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

enum { MAX_LINE = 128, MAX_REPORTS = 20, PERIOD_MS = 60000 };
enum { MALFORMED = -1, MORE, STARTED };

int control_fd = -1;
static char input[4096], reports[MAX_REPORTS * MAX_LINE];
static size_t input_bytes, report_bytes;
static int responses_due, has_asked_for_proxy;

/* The destinations reported in the current period, each once. */
static struct reported { uint8_t address[16]; uint16_t port, protocol; } reported[MAX_REPORTS];
static int reported_count;
static int64_t period_end;

static int take_line(char *verb) {
  char *value = strchrnul(verb, ' ');
  if (*value) *value++ = 0;
  if (!strcmp(verb, "start")) return STARTED;
  if (!strcmp(verb, "proxy")) return set_proxy(value) ? MORE : MALFORMED;
  if (!strcmp(verb, "sync")) responses_due++;
  else if (!strcmp(verb, "rate")) set_rate(strtoull(value, 0, 10));
  else if (!strcmp(verb, "port")) expect_forward(atoi(value));
  else if (!take_rule(verb, value)) return MALFORMED;
  /* New rules may refuse a destination for another reason. */
  if (!strcmp(verb, "end")) reported_count = 0;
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
  control_fd = -1, input_bytes = 0, responses_due = 0, has_asked_for_proxy = 0;
  /* Another program may get the port. */
  forget_proxy();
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

int has_control_output(void) { return report_bytes || responses_due || needs_proxy(); }

void write_control(void) {
  if (control_fd < 0 || (report_bytes && !send_text(reports, report_bytes))) return;
  report_bytes = 0;
  if (needs_proxy() && !(has_asked_for_proxy = send_text("proxy\n", 6))) return;
  for (char line[MAX_LINE]; responses_due; responses_due--) {
    int bytes = snprintf(line, sizeof line, "done %" PRIu64 " %" PRIu64 "\n", passed_bytes[GUEST],
                         passed_bytes[HOST]);
    if (!send_text(line, bytes)) return;
  }
}

/* Limits the reports, so that a port scan fills no log. */
static int is_new(int protocol, const uint8_t *address, uint16_t port) {
  struct reported one = {.port = port, .protocol = protocol};
  int64_t time = now_ms();
  memcpy(one.address, address, 16);
  if (time >= period_end) reported_count = 0, period_end = time + PERIOD_MS;
  if (reported_count == MAX_REPORTS) return 0;
  for (int at = 0; at < reported_count; at++)
    if (!memcmp(&reported[at], &one, sizeof one)) return 0;
  reported[reported_count++] = one;
  return 1;
}

void report_refusal(int verdict, int protocol, const uint8_t *address, uint16_t port) {
  if (report_bytes + MAX_LINE > sizeof reports || !is_new(protocol, address, port)) return;
  char *at = reports + report_bytes;
  at += sprintf(at, "refused %d %d ", verdict, protocol);
  for (int byte = 0; byte < 16; byte++) at += sprintf(at, "%02x", address[byte]);
  report_bytes = at + sprintf(at, " %d\n", port) - reports;
}
