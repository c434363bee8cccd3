/*
 * The guest's outgoing TCP connections. QEMU gets the socket itself, unless the filter must read what is
 * sent. The filter keeps a descriptor either way, so that new rules end a connection without QEMU's help.
 */
#include "../socket-requests.h"
#include "sockets.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

struct connection {
  struct connection *next, **link;
  struct endpoint dialled;
  struct route route;
  struct relay *relay;
  int number, server;
};

/* The list also has relays that QEMU has closed, while they send their last bytes. */
static struct connection *all, *by_number[MAX_CONNECTIONS];
static int count;

static void remove_connection(void *owner) {
  struct connection *one = owner;
  if (one->relay) close_relay(one->relay);
  /* QEMU may have kept its descriptor. Data that is queued is still sent. */
  shutdown(one->server, SHUT_RDWR), close(one->server);
  if (by_number[one->number] == one) by_number[one->number] = 0;
  if ((*one->link = one->next)) one->next->link = one->link;
  free(one), count--;
}

/* Returns the descriptor for QEMU. */
static int dial(struct connection *one) {
  uint8_t preamble[PREAMBLE_BYTES];
  struct endpoint to = translate(one->dialled.address, one->dialled.port);
  int passed = one->server = one->route.is_redirected ? connect_to_proxy(&to, preamble) : open_stream(&to);
  if (passed < 0) return -1;
  /* On the loopback, a connection is established at once, unless the listener's queue is full. */
  ssize_t unsent = one->route.is_redirected ? PREAMBLE_BYTES : 0;
  ssize_t sent = unsent ? send(one->server, preamble, unsent, AT_ONCE) : 0;
  if (sent < 0 && errno != EAGAIN) return abandon(one->server);
  if (sent > 0) unsent -= sent;
  if (!unsent && one->route.check == UNCHECKED) return passed;
  struct relay_options options = {
    one->server, one->dialled, one->route.check, preamble + PREAMBLE_BYTES - unsent, unsent, remove_connection, one,
  };
  return (one->relay = open_relay(&options, &passed)) ? passed : abandon(one->server);
}

int open_connection(int number, const uint8_t *address, uint16_t port, uint16_t *is_relayed) {
  close_connection(number);
  struct route route = find_route(TCP, address, port, 1);
  if (route.verdict != PASS) {
    report_refusal(route.verdict, TCP, address, port, 0);
    return errno = ECONNREFUSED, -1;
  }
  struct connection *one = count < MAX_CONNECTIONS ? malloc(sizeof *one) : 0;
  if (!one) return errno = EMFILE, -1;
  *one = (struct connection){all, &all, .dialled.port = port, .route = route, .number = number};
  memcpy(one->dialled.address, address, 16);
  int passed = dial(one);
  if (passed < 0) return free(one), -1;
  if (all) all->link = &one->next;
  all = by_number[number] = one, count++;
  *is_relayed = one->relay != 0;
  return passed;
}

void end_output(int number) {
  struct connection *one = by_number[number];
  if (one && one->relay) end_relay_input(one->relay, 0);
}

void close_connection(int number) {
  struct connection *one = by_number[number];
  if (!one) return;
  by_number[number] = 0;
  if (one->relay) end_relay_input(one->relay, 1);
  else remove_connection(one);
}

void reset_connection(int number) {
  struct connection *one = by_number[number];
  if (one) reset_stream(one->server), remove_connection(one);
}

void close_connections(void) {
  for (int number = 0; all && number < MAX_CONNECTIONS; number++) close_connection(number);
  while (all) remove_connection(all);
}

/* Neither the proxy nor a check can begin in the middle of a connection. */
static int is_still_allowed(const struct connection *one) {
  struct route now = find_route(TCP, one->dialled.address, one->dialled.port, 0);
  if (now.verdict != PASS || now.is_redirected != one->route.is_redirected) return 0;
  return now.check == UNCHECKED || (now.check == one->route.check && is_relay_allowed(one->relay));
}

void end_denied_connections(void) {
  for (struct connection *one = all, *next; one; one = next) {
    next = one->next;
    if (!is_still_allowed(one)) reset_stream(one->server), remove_connection(one);
  }
}
