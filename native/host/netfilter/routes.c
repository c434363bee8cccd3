/* Decides whether and how a destination is reached, for the guest's packets and for QEMU's requests alike. */
#include "netfilter.h"
#include <string.h>

enum { HTTPS = 443 };

/* Rules name the IPv4 destination of an address that a NAT64 gateway translates. */
static const uint8_t *unwrap(const uint8_t *address, uint8_t inner[16]) {
  static const uint8_t prefix_nat64[12] = {0, 0x64, 0xff, 0x9b};
  if (memcmp(address, prefix_nat64, 12)) return address;
  set_v4(inner, address + 12);
  return inner;
}

/* Rules name the host's loopback as 127.0.0.1, whichever of its addresses the guest uses. */
static int judge_host(int protocol, const uint8_t *address, uint16_t port, int is_new) {
  int verdict = judge_address(loopbacks[0], port, 0, 0);
  /* Sandboxes have their ports on IPv4 only. */
  if (protocol != TCP || !is_v4(address)) return verdict;
  if (is_proxy_port(port)) return PORT_CLOSED;
  if (!is_new) return verdict;
  int by_port = judge_host_port(translate(address, port).address + 12, port);
  /* No setting opens a sandbox's port, so the report must not name one. */
  return verdict == PASS || by_port == SANDBOX_PORT ? by_port : verdict;
}

static int is_fallback(const uint8_t *address) { return !memcmp(address, fallback_address, 16) && has_node_proxy(); }

struct route find_route(int protocol, const uint8_t *dialled, uint16_t port, int is_new) {
  uint8_t inner[16];
  const uint8_t *address = unwrap(dialled, inner);
  const char *names[MAX_NAMES_OF_ADDRESS];
  if (port == DNS && is_name_server(dialled)) return (struct route){judge_question(), .check = QUERIES};
  struct route route = {0};
  if (is_host(address)) {
    route.verdict = address == dialled ? judge_host(protocol, address, port, is_new) : PORT_CLOSED;
  } else if (is_fallback(address)) {
    /* The daemon's proxy applies the rules to the first name, but may not read the later names. */
    route.verdict = protocol == TCP ? judge_question() : PORT_CLOSED;
    if (judge_unresolved("", port) != PASS) route.check = SITES;
  } else if (judge_address(address, port, 0, 0) != PASS) {
    route.verdict = judge_address(address, port, names, find_names(address, names));
    route.check = SITES;
  }
  if (route.verdict != PASS) return route;
  /* An upstream proxy could not reach this host's loopback, so only single ports count there. */
  route.is_redirected = (port && redirects_port(port)) || (protocol == TCP && redirects_port(0) && !is_host(address));
  /* HTTP/3 would evade the proxy and the check of sites. Its clients go on with TCP. */
  if (protocol == UDP && (route.is_redirected || (route.check == SITES && port == HTTPS))) route.verdict = PORT_CLOSED;
  if (route.is_redirected && !is_v4(dialled)) route.verdict = PORT_CLOSED;
  return route;
}

int judge_site(const uint8_t *dialled, uint16_t port, const char *name) {
  uint8_t inner[16];
  if (is_fallback(dialled)) return judge_unresolved(name, port);
  return judge_address(unwrap(dialled, inner), port, &name, *name != 0);
}
