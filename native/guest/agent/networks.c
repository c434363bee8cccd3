/* Private networks: a tun device for each, whose packets travel over the link. The devices outlast
 * any host, and so do connections. */
#define _GNU_SOURCE
#include "addresses.h"
#include "environment.h"
#include "link.h"
#include "name-files.h"
#include "networks.h"
#include "payload.h"
#include "protocol.h"
#include "streams.h"
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* From <linux/if_tun.h>. */
enum { SET_INTERFACE = 0x400454ca, GET_INTERFACE = (int)0x800454d2, PLAIN_IP_PACKETS = 0x1001 };
/* Each packet costs the host and both guests far more than its bytes do. */
enum { MTU = 65000, IP_HEAD_BYTES = 20, DESTINATION_AT = 16 };
/* As the init script sets it. */
enum { CARD_MTU = 32040 };
/* Values of `interface`. Each further one stands for the next of eth1, eth2 and so on. */
enum { ON_TUNNEL, ON_CARD };

/* `own` and `mask` have the byte order of packets. A device without an address is free. */
struct address { uint32_t own, mask, interface, mtu; };
static struct { int fd; struct address address; } devices[MAX_NETWORKS];
static int device_count;
static uint32_t stream_id;

static void set_card_mtu(int control, int mtu) {
  ioctl(control, SIOCSIFMTU, &(struct ifreq){.ifr_name = CARD, .ifr_mtu = mtu < CARD_MTU ? mtu : CARD_MTU});
}

/* The device must be down. It keeps its name if the guest has given the new one to another. */
static void rename_device(int control, struct ifreq *request, const char *prefix, unsigned number) {
  snprintf(request->ifr_newname, IFNAMSIZ, "%s%u", prefix, number);
  if (!ioctl(control, SIOCSIFNAME, request)) memcpy(request->ifr_name, request->ifr_newname, IFNAMSIZ);
}

static int set_address(int control, struct ifreq *request, int operation, uint32_t address) {
  memcpy(&request->ifr_addr, &(struct sockaddr_in){AF_INET, 0, {address}, {0}}, sizeof request->ifr_addr);
  return ioctl(control, operation, request);
}

static void release_device(int control, int slot) {
  struct address old = devices[slot].address;
  struct ifreq request = {0};
  if (old.interface == ON_CARD) reset_card_address(old.own);
  if (old.interface == ON_CARD && old.mtu) set_card_mtu(control, CARD_MTU);
  devices[slot].address = (struct address){0};
  if (ioctl(devices[slot].fd, GET_INTERFACE, &request)) return;
  set_address(control, &request, SIOCSIFADDR, 0);
  request.ifr_flags = IFF_NOARP;
  ioctl(control, SIOCSIFFLAGS, &request);
  rename_device(control, &request, "net", slot);
}

/* Returns an error number, or 0. */
static int configure(int control, int slot, struct address address) {
  struct ifreq request = {.ifr_flags = PLAIN_IP_PACKETS};
  snprintf(request.ifr_name, IFNAMSIZ, "net%d", slot);
  if (slot == device_count || devices[slot].fd < 0) {
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return errno;
    if (ioctl(fd, SET_INTERFACE, &request)) return close(fd), errno;
    devices[slot].fd = fd;
    device_count += slot == device_count;
  }
  int is_on_card = address.interface == ON_CARD;
  if (address.interface > ON_CARD) rename_device(control, &request, "eth", address.interface - ON_CARD);
  if (is_on_card && address.mtu) set_card_mtu(control, address.mtu);
  int failed = !is_on_card && (set_address(control, &request, SIOCSIFADDR, address.own) ||
                               set_address(control, &request, SIOCSIFNETMASK, address.mask));
  request.ifr_mtu = address.mtu ? address.mtu : MTU;
  failed = failed || ioctl(control, SIOCSIFMTU, &request);
  request.ifr_flags = IFF_UP | IFF_NOARP;
  int error = failed || ioctl(control, SIOCSIFFLAGS, &request) ? errno : 0;
  if (!error && is_on_card) error = set_card_address(address.own, address.mask, request.ifr_name);
  devices[slot].address = address;
  if (error) release_device(control, slot);
  return error;
}

static int find_device(uint32_t own) {
  int slot = 0;
  while (slot < device_count && devices[slot].address.own != own) slot++;
  return slot;
}

static int apply(struct reader from) {
  struct address wanted[MAX_NETWORKS];
  uint32_t count = read_u32(&from);
  if (!is_init || count > MAX_NETWORKS) return EPERM;
  for (uint32_t i = 0; i < count; i++) {
    wanted[i].own = htonl(read_u32(&from));
    wanted[i].mask = htonl(read_u32(&from));
  }
  const char *hosts = read_text(&from), *table = read_text(&from);
  for (uint32_t i = 0; i < count; i++) {
    wanted[i].interface = read_u32(&from);
    wanted[i].mtu = read_u32(&from);
  }
  int error = 0, control = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  for (int slot = 0; slot < device_count; slot++) {
    int stays = !devices[slot].address.own;
    for (uint32_t i = 0; i < count; i++) stays |= !memcmp(wanted + i, &devices[slot].address, sizeof *wanted);
    if (!stays) release_device(control, slot);
  }
  for (uint32_t i = 0; i < count && !error; i++) {
    if (find_device(wanted[i].own) < device_count) continue;
    error = find_device(0) < MAX_NETWORKS ? configure(control, find_device(0), wanted[i]) : ENOSPC;
  }
  close(control);
  return error ? error : set_names(hosts, table);
}

/* Addresses with their masks, the lines for /etc/hosts, the name server's table, and then each
 * address's interface and MTU. The stream gets the packets. */
void set_networks(uint32_t id, struct reader from) {
  if (!find_stream(id)) add_stream(id, NETWORK_STREAM);
  stream_id = id;
  send_number(WATCHED, id, apply(from));
}

void take_packet(const uint8_t *packet, size_t bytes) {
  uint32_t destination;
  if (bytes < IP_HEAD_BYTES) return;
  memcpy(&destination, packet + DESTINATION_AT, sizeof destination);
  int slot = find_device(destination);
  if (slot < device_count) (void)!write(devices[slot].fd, packet, bytes);
}

ssize_t take_waiting_packet(void *to, size_t room) {
  ssize_t bytes = 0;
  for (int slot = 0; slot < device_count && bytes <= 0; slot++) bytes = read(devices[slot].fd, to, room);
  return bytes;
}

/* Without a host, packets wait in the queue of their device. */
int poll_networks(struct pollfd *polled) {
  struct stream *one = device_count ? find_stream(stream_id) : 0;
  int wants = one && one->kind == NETWORK_STREAM && link_has_room();
  for (int slot = 0; slot < device_count; slot++) {
    polled[slot] = (struct pollfd){wants ? devices[slot].fd : -1, POLLIN, 0};
  }
  return device_count;
}

void serve_networks(const struct pollfd *polled) {
  for (int slot = 0; slot < device_count; slot++) {
    /* The guest's root has deleted the device. */
    if (polled[slot].revents & POLLERR) close(devices[slot].fd), devices[slot].fd = -1;
    for (int goes_on = polled[slot].revents; goes_on; goes_on = link_has_room()) {
      uint8_t *packet = begin_frame(FRAME_BYTES);
      ssize_t bytes = packet ? read(devices[slot].fd, packet, FRAME_BYTES) : 0;
      if (bytes <= 0) break;
      /* The kernel's search for IPv6 routers would keep the guest awake. */
      if (packet[0] >> 4 == 4) end_frame(GUEST_MESSAGE, stream_id, bytes);
    }
  }
}
