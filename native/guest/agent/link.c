/* The link to the host: a virtio serial port, or any other descriptor that carries bytes. */
#define _GNU_SOURCE
#include "environment.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* Output is produced only while less than ROOM_BYTES wait. A turn adds at most half of OUT_BYTES. */
enum { ROOM_BYTES = 131072, OUT_BYTES = 4 * 1024 * 1024 };
/* Input that is handled before the streams get their turn. A serial port gives a page at a time. */
enum { READ_BYTES = 131072 };
/* The least share holds a report of inotify(7), and fits into the link for all streams at once. */
enum { TURN_BYTES = 262144, MIN_SHARE_BYTES = 1024 };

int link_fd, host_is_there;
static struct link_listener listener;
static uint8_t in[MARK_BYTES + HEAD_BYTES + FRAME_BYTES];
static size_t in_bytes;
static uint8_t *out;
static size_t out_from, out_to, out_size;

static void host_arrived(void) {
  if (host_is_there) return;
  host_is_there = 1;
  fcntl(link_fd, F_SETFL, O_NONBLOCK);
}

/* From now on SIGIO tells when a host comes. Until then, poll would report its absence at once. */
void host_left(void) {
  if (!is_in_guest) exit(0);
  if (host_is_there) listener.on_lost_host();
  host_is_there = 0;
  fcntl(link_fd, F_SETFL, O_NONBLOCK | O_ASYNC);
}

void link_listen(struct link_listener given) { listener = given; }

size_t share_of_turn(int ready) {
  size_t share = TURN_BYTES / (ready ? ready : 1);
  return share < MIN_SHARE_BYTES ? MIN_SHARE_BYTES : share;
}

int link_has_room(void) { return out_to - out_from < ROOM_BYTES; }
int link_is_idle(void) { return out_from == out_to; }

/* Forgets what the former host has not read. The mark tells the new one where its answers begin. */
void link_reset(void) {
  out_from = out_to = 0;
  if (out_size < MARK_BYTES) out = realloc(out, out_size = 65536);
  if (!out) _exit(70);
  memcpy(out, MARK, MARK_BYTES);
  out_to = MARK_BYTES;
}

/* Returns the place for the next frame's payload, or 0 if there is none. */
uint8_t *begin_frame(size_t bytes) {
  if (out_from > 0 && out_to + HEAD_BYTES + bytes > out_size) {
    memmove(out, out + out_from, out_to - out_from);
    out_to -= out_from;
    out_from = 0;
  }
  if (out_to + HEAD_BYTES + bytes > out_size) {
    size_t size = out_size ? out_size : 65536;
    while (size < out_to + HEAD_BYTES + bytes) size *= 2;
    /* A host that asks much and reads nothing loses answers, not the sandbox. */
    uint8_t *more = size > OUT_BYTES ? 0 : realloc(out, size);
    if (!more) return 0;
    out = more;
    out_size = size;
  }
  return out + out_to + HEAD_BYTES;
}

/* Sends what was written to the place that `begin_frame` has returned. */
void end_frame(uint32_t type, uint32_t stream, size_t bytes) {
  uint32_t head[3] = {bytes, type, stream};
  memcpy(out + out_to, head, HEAD_BYTES);
  out_to += HEAD_BYTES + bytes;
}

void send_frame(uint32_t type, uint32_t stream, const void *payload, size_t bytes) {
  uint8_t *place = begin_frame(bytes);
  if (!place) return;
  if (bytes) memcpy(place, payload, bytes);
  end_frame(type, stream, bytes);
}

void send_number(uint32_t type, uint32_t stream, uint32_t number) {
  send_frame(type, stream, &number, sizeof number);
}

void link_write(void) {
  while (out_from < out_to) {
    ssize_t sent = write(link_fd, out + out_from, out_to - out_from);
    if (sent < 0 && errno == EINTR) continue;
    if (sent <= 0) return;
    out_from += sent;
  }
  out_from = out_to = 0;
}

/* A new host's mark wins over everything before it. The first `known` bytes were searched before,
 * so only a mark's beginning can be among them. */
static size_t find_first_frame(size_t known) {
  size_t from = 0, search = known < MARK_BYTES ? 0 : known - MARK_BYTES + 1;
  uint8_t *mark;
  while ((mark = memmem(in + search, in_bytes - search, MARK, MARK_BYTES))) {
    from = search = mark - in + MARK_BYTES;
  }
  return from;
}

/* Handles the complete frames. */
static void handle_input(size_t known) {
  size_t from = find_first_frame(known);
  while (in_bytes - from >= HEAD_BYTES) {
    uint32_t head[3];
    memcpy(head, in + from, HEAD_BYTES);
    /* Not from our host: wait for a mark. */
    if (head[0] > FRAME_BYTES) { from = in_bytes; break; }
    if (in_bytes - from < HEAD_BYTES + head[0]) break;
    listener.on_frame(head[1], head[2], in + from + HEAD_BYTES, head[0]);
    from += HEAD_BYTES + head[0];
  }
  /* musl would move the bytes onto themselves, one at a time. */
  if (from) memmove(in, in + from, in_bytes - from);
  in_bytes -= from;
}

/* A host's first bytes can overtake the kernel's notice that the port is open, so an end of file may
 * follow them. Whatever else the port says shows that a host is there: bytes, or that none wait. */
void link_read(void) {
  for (size_t total = 0; total < READ_BYTES;) {
    ssize_t got = read(link_fd, in + in_bytes, sizeof in - in_bytes);
    if (got < 0 && errno == EINTR) continue;
    if (got == 0) host_left();
    else if (got > 0 || errno == EAGAIN) host_arrived();
    if (got <= 0) return;
    total += got;
    in_bytes += got;
    handle_input(in_bytes - got);
  }
}

int link_peek(uint32_t type, size_t bytes, struct reader *payload) {
  ssize_t got = read(link_fd, in + in_bytes, sizeof in - in_bytes);
  if (got <= 0) return 0;
  in_bytes += got;
  uint32_t head[3];
  for (size_t at = find_first_frame(0); at + HEAD_BYTES <= in_bytes; at += head[0]) {
    memcpy(head, in + at, HEAD_BYTES);
    at += HEAD_BYTES;
    size_t end = at + (head[0] < bytes ? head[0] : bytes);
    if (head[1] == type && end <= in_bytes) return *payload = (struct reader){in + at, in + end}, 1;
  }
  return 0;
}

void link_handle_peeked(void) { handle_input(0); }
