/* Changes the guest's addresses and routes. The card can get the address of a private network,
 * because programs announce the address of eth0 or of the default route to their peers. */
#define _GNU_SOURCE
#include "addresses.h"
#include <errno.h>
#include <net/if.h>
#include <netinet/in.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* From <linux/rtnetlink.h> and its includes. */
enum { ADD_ADDRESS = 20, DELETE_ADDRESS = 21, ADD_ROUTE = 24, DELETE_ROUTE = 25 };
enum { REQUEST_WITH_ACK = 5, CREATE_OR_REPLACE = 0x500 };
enum { LOCAL_ADDRESS = 2, ADDRESS_FLAGS = 8, NO_PREFIX_ROUTE = 0x200 };
enum { DESTINATION = 1, DEVICE = 4, GATEWAY = 5, SOURCE = 7 };
enum { UNICAST = 1, LOCAL = 2, BROADCAST = 3, MAIN_TABLE = 254, LOCAL_TABLE = 255 };
enum { BY_KERNEL = 2, BY_BOOT = 3, LINK_SCOPE = 253, HOST_SCOPE = 254 };
/* QEMU's user-mode network has these addresses by default. */
enum { QEMU_SUBNET = 0x0a000200, QEMU_BITS = 24, QEMU_GATEWAY = 0x0a000202, QEMU_GUEST = 0x0a00020f };

struct head { uint32_t bytes; uint16_t type, flags; uint32_t sequence, port; };
struct attribute { uint16_t bytes, type; uint32_t value; };
struct route { int type, device; uint32_t to; int bits; uint32_t source, gateway; };

/* The local route for the gateway of the card's network. */
static struct route gateway_route;

static uint32_t own_subnet = QEMU_SUBNET;

void read_own_subnet(void) {
  struct ifreq card = {.ifr_name = CARD};
  struct sockaddr_in own;
  int fd = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  if (!ioctl(fd, SIOCGIFADDR, &card)) {
    memcpy(&own, &card.ifr_addr, sizeof own);
    own_subnet = ntohl(own.sin_addr.s_addr) & ~0xffu;
  }
  close(fd);
}

uint32_t in_own_subnet(uint32_t address) {
  return htonl((address & ~0xffu) == QEMU_SUBNET ? own_subnet | (address & 0xff) : address);
}

uint32_t first_address(void) { return in_own_subnet(QEMU_GUEST); }

/* Returns an error number, or 0. */
static int send_request(struct head *request, size_t bytes, int type) {
  int adds = type == ADD_ADDRESS || type == ADD_ROUTE;
  *request = (struct head){bytes, type, REQUEST_WITH_ACK | (adds ? CREATE_OR_REPLACE : 0), 0, 0};
  struct { struct head head; int error; } response;
  int fd = socket(AF_NETLINK, SOCK_RAW | SOCK_CLOEXEC, 0);
  int failed = send(fd, request, bytes, 0) < 0 || recv(fd, &response, sizeof response, 0) < 0;
  int error = failed ? errno : -response.error;
  close(fd);
  return error;
}

static int change_address(int type, int device, uint32_t address, int bits) {
  struct { struct head head; uint8_t fields[4]; uint32_t device; struct attribute all[2]; } request = {
    {0}, {AF_INET, bits}, device, {{8, LOCAL_ADDRESS, address}, {8, ADDRESS_FLAGS, NO_PREFIX_ROUTE}}};
  return send_request(&request.head, sizeof request, type);
}

static int change_route(int type, struct route route) {
  int table = route.type == UNICAST ? MAIN_TABLE : LOCAL_TABLE;
  int origin = route.type == BROADCAST ? BY_KERNEL : BY_BOOT;
  int scope = route.type == LOCAL ? HOST_SCOPE : route.gateway ? 0 : LINK_SCOPE;
  struct { struct head head; uint8_t fields[12]; struct attribute all[4]; } request = {
    {0}, {AF_INET, route.bits, 0, 0, table, origin, scope, route.type},
    {{8, DESTINATION, route.to}, {8, DEVICE, route.device}, {8, SOURCE, route.source},
     {8, GATEWAY, route.gateway}}};
  return send_request(&request.head, sizeof request - (route.gateway ? 0 : sizeof *request.all), type);
}

/* The card never lacks an address, which would remove the routes that programs have added. */
static int replace_address(int card, uint32_t old, uint32_t new, int bits) {
  uint32_t guest = first_address();
  int error = change_address(ADD_ADDRESS, card, new, bits);
  if (error) return error;
  change_address(DELETE_ADDRESS, card, old, 0);
  const struct route routes[] = {
    /* Forwarded ports lead to this address. As a route, it is in no program's list of addresses. */
    {LOCAL, if_nametoindex("lo"), guest, 32, 0, 0},
    {UNICAST, card, in_own_subnet(QEMU_SUBNET), QEMU_BITS, guest, 0},
    {UNICAST, card, 0, 0, new, in_own_subnet(QEMU_GATEWAY)},
  };
  for (size_t i = 0; i < sizeof routes / sizeof *routes && !error; i++) {
    error = change_route(ADD_ROUTE, routes[i]);
  }
  return error;
}

int set_card_address(uint32_t own, uint32_t mask, const char *tunnel) {
  int card = if_nametoindex(CARD), bits = __builtin_popcount(mask);
  int error = replace_address(card, first_address(), own, bits);
  if (error) return error;
  /* The network's broadcasts must not leave through the card. */
  change_route(DELETE_ROUTE, (struct route){BROADCAST, card, own | ~mask, 32, 0, 0});
  return change_route(ADD_ROUTE, (struct route){UNICAST, if_nametoindex(tunnel), own & mask, bits, own, 0});
}

void reset_card_address(uint32_t own) {
  /* The kernel removes such a route only with the last address of its device. */
  if (gateway_route.source == own) change_route(DELETE_ROUTE, gateway_route);
  replace_address(if_nametoindex(CARD), own, first_address(), QEMU_BITS);
}

int add_local_route(uint32_t address, uint32_t own, int device) {
  int card = if_nametoindex(CARD), is_guest = own == first_address();
  /* The card of a member's copy still has the network's address. */
  struct route route = {LOCAL, is_guest ? card : device, address, 32, own, 0};
  if (device == card && !is_guest) gateway_route = route;
  return route.device ? change_route(ADD_ROUTE, route) : EADDRNOTAVAIL;
}
