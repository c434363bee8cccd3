/*
 * What the guest's addresses mean on the host. The guest's network is a /24 and fec0::/64, in which
 * every address but the name server's leads to the loopback of the host.
 */
#include "netfilter.h"
#include <stdio.h>
#include <string.h>

enum { MAX_NAME_SERVERS = 3 };

uint8_t gateways[2][16] = {{[10] = 0xff, 0xff, 10, 0, 2, 2}, {0xfe, 0xc0, [15] = 2}};
uint8_t forwarded_servers[2][16] = {{[10] = 0xff, 0xff, 10, 0, 2, 3}, {0xfe, 0xc0, [15] = 3}};
const uint8_t loopbacks[2][16] = {{[10] = 0xff, 0xff, 127, 0, 0, 1}, {[15] = 1}};
static const uint8_t broadcast[16] = {[10] = 0xff, 0xff, 255, 255, 255, 255};
static const uint8_t all_nodes[16] = {0xff, 2, [15] = 1};
static const uint8_t zeros[16];

/* The host's servers behind `forwarded_servers`. The port is 0 while the host has none. */
static struct endpoint resolvers[2];
static uint8_t name_servers[MAX_NAME_SERVERS][16];
static int name_server_count;

int read_address(const char *hex, uint8_t *to) {
  if (strlen(hex) != 32) return 0;
  for (int at = 0; at < 16; at++)
    if (sscanf(hex + 2 * at, "%2hhx", &to[at]) != 1) return 0;
  return 1;
}

int set_subnet(const char *text) {
  uint8_t address[16];
  if (!read_address(text, address)) return 0;
  memcpy(gateways[0] + 12, address + 12, 3), memcpy(forwarded_servers[0] + 12, address + 12, 3);
  return 1;
}

int add_name_server(const char *text) {
  return name_server_count < MAX_NAME_SERVERS && read_address(text, name_servers[name_server_count++]);
}

int set_resolver(const char *text) {
  struct endpoint server;
  char hex[33];
  int version;
  if (sscanf(text, "%d %32s %hu %u", &version, hex, &server.port, &server.scope) != 4) return 0;
  if (!read_address(hex, server.address)) return 0;
  resolvers[version == 6] = server;
  return 1;
}

int is_host(const uint8_t *to) {
  if (!memcmp(to, broadcast, 16) || !memcmp(to, all_nodes, 16)) return 1;
  if (is_v4(to)) return to[12] == 127 || to[12] == 0 || !memcmp(to, gateways[0], 15);
  if (!memcmp(to, zeros, 15)) return to[15] <= 1;
  return (to[0] == 0xfe && to[1] >> 6 == 2) || !memcmp(to, gateways[1], 8);
}

int is_forwarded_server(const uint8_t *address) {
  return !memcmp(address, forwarded_servers[!is_v4(address)], 16);
}

/* For a guest that may not ask, a server with an address of its own is a host like any other. */
int is_name_server(const uint8_t *address) {
  if (is_forwarded_server(address)) return 1;
  for (int at = 0; at < name_server_count; at++)
    if (!memcmp(address, name_servers[at], 16)) return judge_question() == PASS;
  return 0;
}

struct endpoint translate(const uint8_t *address, uint16_t port) {
  int is_v6 = !is_v4(address);
  if (port == DNS && is_forwarded_server(address)) {
    refresh_resolvers();
    return resolvers[is_v6];
  }
  struct endpoint to = {.port = port};
  int is_alias = is_host(address) && (is_v6 || address[12] != 127);
  memcpy(to.address, is_alias ? loopbacks[is_v6] : address, 16);
  return to;
}
