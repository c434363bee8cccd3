/* The main loop, and QEMU's two streams of frames: that of the guest's card, and that of libslirp. */
#include "sockets.h"
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <unistd.h>

/* A frame is its length in 4 bytes, big-endian, and a packet. */
enum { MAX_FRAME = MAX_PACKET + 4 };
enum { CONTROL = SIDES, LISTENER, BROKER, DATAGRAM_POLLER, STREAM_POLLER, POLLED };
enum { SOCKETS_PER_TURN = 32 };

static struct side {
  int fd;
  size_t have, from, to;
  uint8_t in[2 * MAX_FRAME];
  uint8_t out[4 * MAX_FRAME];
} sides[SIDES];

/* A QEMU that makes its filter end must not keep its connections. */
static _Noreturn void finish(int status) {
  close_connections();
  _exit(status);
}

static void end_frame(struct side *to, size_t bytes) {
  put32(to->out + to->to, bytes);
  to->to += 4 + bytes;
}

static void put_frame(struct side *to, const uint8_t *packet, size_t bytes) {
  memcpy(to->out + to->to + 4, packet, bytes);
  end_frame(to, bytes);
}

uint8_t *reserve_guest_frame(void) { return sides[GUEST].out + sides[GUEST].to + 4; }
void send_guest_frame(size_t bytes) { end_frame(&sides[GUEST], bytes); }

static int has_room(struct side *to) {
  if (to->from) {
    memmove(to->out, to->out + to->from, to->to - to->from);
    to->to -= to->from, to->from = 0;
  }
  return to->to + MAX_FRAME <= sizeof to->out;
}

static int is_free(void) { return has_room(&sides[GUEST]) && has_room(&sides[HOST]); }

/* Returns the milliseconds until more may pass at the rate, or -1 if the rate holds nothing up. */
static int pass_on(int side) {
  struct side *one = &sides[side], *other = &sides[!side];
  size_t at = 0;
  int delay = 0;
  while (one->have - at >= 4 && is_free() && !(delay = rate_delay(side))) {
    uint8_t *frame = one->in + at;
    size_t bytes = get32(frame);
    if (bytes > MAX_PACKET) finish(4);
    if (one->have - at < 4 + bytes) break;
    size_t passing = side == GUEST ? from_guest(frame + 4, bytes) : to_guest(frame + 4, bytes);
    if (passing) put_frame(other, frame + 4, passing), count_packet(side, passing);
    at += 4 + bytes;
  }
  memmove(one->in, one->in + at, one->have - at);
  one->have -= at;
  return delay ? delay : -1;
}

/* Sends the guest the frames that are due. Returns the milliseconds until the next one, or -1. */
static int send_due(void) {
  size_t bytes;
  for (const uint8_t *due; is_free() && (due = next_syn(&bytes));)
    put_frame(&sides[GUEST], due, bytes), count_packet(HOST, bytes);
  while (is_free() && send_fallback());
  return is_free() ? shorter(syn_delay(), fallback_delay()) : -1;
}

static void receive(struct side *one) {
  ssize_t count = read(one->fd, one->in + one->have, sizeof one->in - one->have);
  if (count > 0) one->have += count;
  else if (count == 0 || (errno != EAGAIN && errno != EINTR)) finish(0);
}

static void deliver(struct side *one) {
  if (one->from == one->to) return;
  ssize_t count = write(one->fd, one->out + one->from, one->to - one->from);
  if (count >= 0) one->from += count;
  else if (errno != EAGAIN && errno != EINTR) finish(0);
  if (one->from == one->to) one->from = one->to = 0;
}

void serve(const int fds[SIDES], int listener) {
  for (int side = GUEST; side < SIDES; side++) sides[side].fd = fds[side];
  for (int is_waiting = 0, has_datagrams = 0, delay = -1;;) {
    struct pollfd polled[POLLED] = {
      [CONTROL] = {control_fd, POLLIN | (has_control_output() ? POLLOUT : 0), 0},
      [LISTENER] = {listener, POLLIN, 0},
      [BROKER] = {broker_fd, POLLIN, 0},
      [DATAGRAM_POLLER] = {pollers[DATAGRAMS], has_datagrams ? 0 : POLLIN, 0},
      [STREAM_POLLER] = {pollers[STREAMS], POLLIN, 0},
    };
    for (int side = GUEST; side < SIDES; side++) {
      struct side *one = &sides[side];
      int events = one->have < sizeof one->in ? POLLIN : 0;
      polled[side] = (struct pollfd){one->fd, events | (one->from < one->to ? POLLOUT : 0), 0};
    }
    if (has_datagrams && is_free()) delay = shorter(delay, rate_delay(HOST));
    /* Packets that had no room may have it by now. */
    if (poll(polled, POLLED, is_waiting && is_free() ? 0 : delay) < 0) continue;
    if (polled[CONTROL].revents & ~POLLOUT) read_control();
    if (polled[LISTENER].revents) accept_control(listener);
    if (polled[BROKER].revents && !serve_requests()) finish(0);
    for (int left = SOCKETS_PER_TURN; polled[STREAM_POLLER].revents && left-- && serve_ready(STREAMS););
    /* Before libslirp's frames, so that a download at the rate's limit keeps no answer from the guest. */
    has_datagrams |= polled[DATAGRAM_POLLER].revents;
    for (int left = SOCKETS_PER_TURN; has_datagrams && left-- && is_free() && !rate_delay(HOST);)
      has_datagrams = serve_ready(DATAGRAMS);
    for (int side = GUEST; side < SIDES; side++)
      if (polled[side].revents & ~POLLOUT) receive(&sides[side]);
    delay = pass_on(GUEST);
    delay = shorter(delay, pass_on(HOST));
    delay = shorter(delay, send_due());
    delay = shorter(delay, shorter(expire_flows(), expire_queries()));
    is_waiting = !is_free();
    write_control();
    for (int side = GUEST; side < SIDES; side++) deliver(&sides[side]);
  }
}
