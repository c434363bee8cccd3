/*
 * Connects to the daemon's proxy on the host's loopback. The proxy must learn whose connection it has,
 * and where that was going, so each connection begins with a preamble: the filter's token, which neither
 * the guest nor QEMU sees, the destination's address and port, and a byte that says whether the guest
 * has redirects itself.
 */
#include "sockets.h"
#include <stdio.h>
#include <string.h>

enum { TOKEN_BYTES = 32 };

static char token[TOKEN_BYTES + 1];
uint16_t proxy_port;

int set_proxy(const char *text) { return sscanf(text, "%hu %32s", &proxy_port, token) == 2; }
int is_proxy_port(uint16_t port) { return port && port == proxy_port; }

int connect_to_proxy(const struct endpoint *destination, uint8_t preamble[PREAMBLE_BYTES]) {
  struct endpoint proxy = translate(loopbacks[0], proxy_port);
  memcpy(preamble, token, TOKEN_BYTES), memcpy(preamble + TOKEN_BYTES, destination->address + 12, 4);
  put16(preamble + TOKEN_BYTES + 4, destination->port);
  preamble[TOKEN_BYTES + 6] = has_own_redirects();
  return open_stream(&proxy);
}
