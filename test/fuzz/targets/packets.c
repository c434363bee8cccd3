/*
 * Gives inputs to the network filter's parsers. Each has a byte for its kind and two bytes of length
 * before it, and is answered with one byte: whether it was understood. Pairs of Unix sockets stand in
 * for all of the filter's sockets, so nothing reaches a network.
 */
#include "../socket-requests.h"
#include "sockets.h"
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

enum { FRAMES, MESSAGE, STREAM, REQUESTS };

static time_t seconds;
/* The far ends of the filter's latest socket, and of its channel for requests. */
static int server = -1, qemu;

/* The linker puts these in place of the C library's functions. */
ssize_t __wrap_getrandom(void *to, size_t bytes) { return memset(to, 7, bytes), bytes; }
int __wrap_clock_gettime(clockid_t clock, struct timespec *time) { return *time = (struct timespec){seconds}, 0; }
int __wrap_connect(void) { return 0; }
int __wrap_bind(void) { return 0; }
ssize_t __wrap_sendto(int fd, const void *data, size_t bytes) { return send(fd, data, bytes, AT_ONCE); }
int __wrap_socket(int family, int type) {
  int pair[2];
  if (socketpair(AF_UNIX, type, 0, pair)) abort();
  close(server), server = pair[1];
  return pair[0];
}

static uint8_t guest_frame[MAX_PACKET];
uint8_t *reserve_guest_frame(void) { return guest_frame; }
void send_guest_frame(size_t bytes) {
  if (!read_packet(&(struct packet){0}, guest_frame, bytes)) abort();
}

/* Returns memory of exactly that size, so that the sanitizer sees each byte beyond it. */
static uint8_t *copy(const uint8_t *data, size_t bytes) { return memcpy(malloc(bytes), data, bytes); }

/* Aborts if libslirp would get IP options, a fragment, UDP or urgent data. */
static void assert_ordinary(const uint8_t *frame) {
  const uint8_t *ip = frame + ETHERNET_BYTES;
  int type = get16(frame + 12);
  if (type == IPV4 && (ip[0] != 0x45 || get16(ip + 6) & 0x3fff || ip[9] != TCP || ip[20 + 13] & 32)) abort();
  if (type == IPV6 && (ip[6] == TCP ? ip[40 + 13] & 32 : ip[6] != ICMPV6)) abort();
}

/* What follows a packet is the next frame, so that an input can have several fragments. */
static int read_frames(uint8_t *data, size_t bytes) {
  struct packet one;
  int is_read = read_packet(&one, data, bytes);
  size_t size = is_read ? ETHERNET_BYTES + one.ip_bytes : bytes;
  uint8_t *frame = copy(data, size);
  to_guest(frame, size);
  if (from_guest(frame, size)) assert_ordinary(frame);
  free(frame);
  if (size < bytes) read_frames(data + size, bytes - size);
  return is_read;
}

static int read_message(uint8_t *text, size_t bytes) {
  uint8_t refusal[MAX_REFUSAL_BYTES], query[] = "\x90\0\0\x35\0\x20\0\0" "id\1\0\0\1\0\0\0\0\0\0\1a\4test\0\0\1\0\1";
  struct packet one = {query, .load = query, .load_bytes = sizeof query - 1, .protocol = UDP};
  memcpy(one.from, gateways[0], 16), memcpy(one.to, forwarded_servers[0], 16);
  send_query(&one), send(server, text, bytes, AT_ONCE), serve_ready(DATAGRAMS);
  learn_answer(text, bytes), allows_query(one.to, text, bytes);
  return write_query_refusal(text, bytes, refusal) > DNS_HEAD_BYTES;
}

/* Both sides send the input, in parts, on a connection to the name server and on one to a domain. */
static int read_stream(const uint8_t *data, size_t bytes) {
  const uint8_t site[16] = {[10] = 0xff, 0xff, 192, 0, 2, 1};
  learn_address(site + 12, 0, "a.test");
  for (int is_site = 0; is_site < 2; is_site++) {
    int guest = dup(open_connection(0, is_site ? site : forwarded_servers[0], is_site ? 80 : DNS, &(uint16_t){0}));
    if (guest < 0) abort();
    for (size_t at = 0, part; at < bytes; at += part) {
      part = 1 + (at + data[at]) % (bytes - at);
      send(guest, data + at, part, AT_ONCE), send(server, data + at, part, AT_ONCE);
      while (serve_ready(STREAMS));
    }
    end_denied_connections(), end_output(0), close(guest);
  }
  return 1;
}

static int read_requests(const uint8_t *data, size_t bytes) {
  int is_served = 1;
  grant_listener(0);
  for (size_t at = 0, size = sizeof(struct socket_request); is_served && at < bytes; at += size) {
    send(qemu, data + at, bytes - at < size ? bytes - at : size, AT_ONCE);
    is_served = serve_requests();
    recv(qemu, guest_frame, sizeof guest_frame, AT_ONCE);
  }
  return is_served;
}

int main(void) {
  const char *const lines[][2] = {
    {"rules", "node"}, {"redirect", "0"}, {"end", ""}, {"rules", "guest"}, {"domain", "*.test 0"},
    {"net", "00000000000000000000ffffc6336400 121 0 0"}, {"net", "20010db8000000000000000000000000 32 0 0"},
    {"net", "00000000000000000000ffff7f000001 128 0 0"}, {"otherwise", "1 0 1"}, {"end", ""},
  };
  for (size_t at = 0; at < sizeof lines / sizeof *lines; at++)
    if (!take_rule(lines[at][0], lines[at][1])) return 1;
  if (!open_pollers() || !set_proxy("1 token") || !set_resolver("4 00000000000000000000ffff7f000001 53 0")) return 1;
  open_broker(""), qemu = dup(server);
  for (uint8_t head[3]; fread(head, 1, sizeof head, stdin) == sizeof head;) {
    size_t bytes = get16(head + 1);
    uint8_t *data = malloc(bytes);
    char line[MAX_LINE];
    if (fread(data, 1, bytes, stdin) != bytes) break;
    /* Ends a hang, and lets everything expire that earlier inputs have left. */
    alarm(60), seconds += 10000;
    int is_read = head[0] == FRAMES    ? read_frames(data, bytes)
                  : head[0] == MESSAGE ? read_message(data, bytes)
                  : head[0] == STREAM  ? read_stream(data, bytes)
                                       : read_requests(data, bytes);
    while (next_syn(&bytes) || send_fallback());
    for (; waiting_reports; remove_report()) format_report(line, 1);
    close_connections(), expire_flows(), expire_queries();
    putchar(is_read), fflush(stdout);
    alarm(0), free(data);
  }
}
