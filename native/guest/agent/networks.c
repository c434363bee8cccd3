/* Private networks: a tun device for each, whose packets travel over the link, and the names of
 * their members in /etc/hosts. The devices outlast any host, and so do connections. */
#define _GNU_SOURCE
#include "agent.h"
#include <errno.h>
#include <fcntl.h>
#include <net/if.h>
#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* From <linux/if_tun.h>. */
enum { SET_INTERFACE = 0x400454ca, PLAIN_IP_PACKETS = 0x1001 };
/* Each packet costs the host and both guests far more than its bytes do. */
enum { MTU = 65000, IP_HEAD_BYTES = 20, DESTINATION_AT = 16 };
/* Ends each line that this file adds to /etc/hosts. */
#define OWN_LINE " # network\n"

/* In the byte order of packets. A device without an address is free. */
struct address { uint32_t own, mask; };
static struct { int fd; struct address address; } devices[MAX_NETWORKS];
static int device_count;
static uint32_t stream_id;
static char *names;

/* Returns an error number, or 0. */
static int configure(int slot, struct address address) {
  struct ifreq request = {.ifr_flags = PLAIN_IP_PACKETS};
  snprintf(request.ifr_name, IFNAMSIZ, "net%d", slot);
  if (slot == device_count) {
    int fd = open("/dev/net/tun", O_RDWR | O_NONBLOCK | O_CLOEXEC);
    if (fd < 0) return errno;
    if (ioctl(fd, SET_INTERFACE, &request)) return close(fd), errno;
    devices[device_count++].fd = fd;
  }
  int control = socket(AF_INET, SOCK_DGRAM | SOCK_CLOEXEC, 0);
  struct sockaddr_in own = {AF_INET, 0, {address.own}, {0}}, mask = {AF_INET, 0, {address.mask}, {0}};
  memcpy(&request.ifr_addr, &own, sizeof own);
  int failed = ioctl(control, SIOCSIFADDR, &request);
  memcpy(&request.ifr_addr, &mask, sizeof mask);
  failed = failed || (address.own && ioctl(control, SIOCSIFNETMASK, &request));
  request.ifr_mtu = MTU;
  failed = failed || ioctl(control, SIOCSIFMTU, &request);
  request.ifr_flags = address.own ? IFF_UP | IFF_NOARP : IFF_NOARP;
  int error = failed || ioctl(control, SIOCSIFFLAGS, &request) ? errno : 0;
  close(control);
  if (!error) devices[slot].address = address;
  return error;
}

static int find_device(uint32_t own) {
  int slot = 0;
  while (slot < device_count && devices[slot].address.own != own) slot++;
  return slot;
}

/* The names come first, so that the guest's own name means an address that others reach. */
void write_names(void) {
  int fd = names ? openat(identity_fd, "hosts", O_RDWR | O_CLOEXEC) : -1;
  FILE *file = fd < 0 ? 0 : fdopen(fd, "r");
  if (!file) return;
  char *text = 0, *line = 0;
  size_t bytes = 0, capacity = 0;
  FILE *next = open_memstream(&text, &bytes);
  if (next) {
    fputs(names, next);
    while (getline(&line, &capacity, file) > 0) if (!strstr(line, OWN_LINE)) fputs(line, next);
    /* A program that reads meanwhile must not find the file empty. */
    if (!fclose(next) && pwrite(fd, text, bytes, 0) == (ssize_t)bytes) (void)!ftruncate(fd, bytes);
  }
  fclose(file), free(text), free(line);
}

static int apply(struct reader from) {
  struct address wanted[MAX_NETWORKS];
  uint32_t count = read_u32(&from);
  if (!is_init || count > MAX_NETWORKS) return EPERM;
  for (uint32_t i = 0; i < count; i++) {
    wanted[i].own = htonl(read_u32(&from));
    wanted[i].mask = htonl(read_u32(&from));
  }
  int error = 0;
  for (int slot = 0; slot < device_count; slot++) {
    int stays = !devices[slot].address.own;
    for (uint32_t i = 0; i < count; i++) stays |= !memcmp(wanted + i, &devices[slot].address, sizeof *wanted);
    if (!stays) configure(slot, (struct address){0, 0});
  }
  for (uint32_t i = 0; i < count && !error; i++) {
    if (find_device(wanted[i].own) < device_count) continue;
    error = find_device(0) < MAX_NETWORKS ? configure(find_device(0), wanted[i]) : ENOSPC;
  }
  free(names);
  names = strdup(read_text(&from));
  write_names();
  return error;
}

/* Addresses with their masks, then the lines for /etc/hosts. The stream gets the packets. */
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
