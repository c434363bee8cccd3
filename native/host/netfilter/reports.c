/* Collects refusals for the guest's log, and limits them, so that a port scan fills no log. */
#include "netfilter.h"
#include <ctype.h>
#include <stdio.h>
#include <string.h>

/* For queries and for the rest each, because search domains multiply the refused queries. */
enum { MAX_REPORTS = 20, KINDS = 2, PERIOD_MS = 60000 };

struct report { int verdict; uint8_t address[16]; uint16_t port, protocol; char name[NAME_BYTES]; };
/* What was reported in the current period, and what the daemon has not got yet. */
static struct report reported[KINDS][MAX_REPORTS], waiting[KINDS * MAX_REPORTS];
static int reported_counts[KINDS];
static int64_t period_end;
int waiting_reports;

void forget_reported(void) { memset(reported_counts, 0, sizeof reported_counts); }

static int is_new(const struct report *one) {
  int64_t time = now_ms();
  int kind = one->protocol == UDP && *one->name;
  if (time >= period_end) forget_reported(), period_end = time + PERIOD_MS;
  if (reported_counts[kind] == MAX_REPORTS) return 0;
  for (int at = 0; at < reported_counts[kind]; at++)
    if (!memcmp(&reported[kind][at], one, sizeof *one)) return 0;
  reported[kind][reported_counts[kind]++] = *one;
  return 1;
}

void report_refusal(int verdict, int protocol, const uint8_t *address, uint16_t port, const char *name) {
  /* Leaves out what the host would refuse as well, and what a guest's kernel sends by itself. */
  if (verdict == PORT_CLOSED || is_multicast(address) || waiting_reports == KINDS * MAX_REPORTS) return;
  struct report one = {verdict, .port = port, .protocol = protocol};
  memcpy(one.address, address, 16);
  if (name && !*name) name = ".";
  for (int at = 0; name && name[at] && at < NAME_BYTES - 1; at++)
    one.name[at] = isalnum((uint8_t)name[at]) || strchr("-_.:", name[at]) ? tolower(name[at]) : '?';
  if (is_new(&one)) waiting[waiting_reports++] = one;
}

size_t format_report(char line[MAX_LINE], int has_name) {
  char *at = line + sprintf(line, "refused %d %d ", waiting->verdict, waiting->protocol);
  for (int byte = 0; byte < 16; byte++) at += sprintf(at, "%02x", waiting->address[byte]);
  at += sprintf(at, " %d", waiting->port);
  if (has_name && *waiting->name) at += sprintf(at, " %s", waiting->name);
  *at++ = '\n';
  return at - line;
}

void remove_report(void) { memmove(waiting, waiting + 1, --waiting_reports * sizeof *waiting); }
