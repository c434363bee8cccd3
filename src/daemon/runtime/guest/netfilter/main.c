/*
 * Passes or drops the packets of one guest. It starts in the folder of the guest's QEMU, and ends
 * with that. Whoever may write to the folder gives new rules through `net-rules.sock`.
 *
 * With QEMU's command line as its words, it takes the rules from the file `net-rules`, and becomes
 * QEMU, which has connections to the filter as descriptors 10 and 11. Without words it comes to a
 * running QEMU: it reads the rules from its input, and waits at `net-guest.sock` and
 * `net-host.sock`.
 */
#define _GNU_SOURCE
#include "netfilter.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

/* A frame is its length in 4 bytes, big-endian, and a packet; QEMU sends none above this. */
enum { MAX_PACKET = 69632, MAX_FRAME = MAX_PACKET + 4, MAX_TEXT = 1 << 20 };
enum { GUEST, HOST, SIDES, RULES = SIDES, SOCKETS };
enum { FIRST_FD = 10, MAX_FDS = 64 };
static const char rules_file[] = "net-rules";
static const char *const names[SOCKETS] = {"net-guest.sock", "net-host.sock", "net-rules.sock"};

static struct side {
  int fd;
  size_t have, from, to;
  uint8_t in[2 * MAX_FRAME];
  uint8_t out[4 * MAX_FRAME];
} sides[SIDES];

/* New rules on their way. */
static int teller = -1;
static char text[MAX_TEXT];
static size_t text_bytes;

static void end(int code) {
  unlink(names[RULES]);
  _exit(code);
}

static int listen_at(const char *name) {
  struct sockaddr_un at = {.sun_family = AF_UNIX};
  strcpy(at.sun_path, name);
  unlink(name);
  int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0 || bind(fd, (void *)&at, sizeof at) || listen(fd, 4)) _exit(3);
  return fd;
}

/* Reads rules to their end. Returns 0 until then, and -1 if they are refused. */
static int read_rules(int fd) {
  ssize_t count = read(fd, text + text_bytes, sizeof text - 1 - text_bytes);
  if (count < 0 && (errno == EAGAIN || errno == EINTR)) return 0;
  if (count <= 0) return -1;
  text_bytes += count;
  text[text_bytes] = 0;
  if (text_bytes < 4 || strcmp(text + text_bytes - 4, "end\n")) return 0;
  return take_rules(text) ? 1 : -1;
}

static void put_frame(struct side *to, const uint8_t *packet, size_t bytes) {
  uint8_t *at = to->out + to->to;
  at[0] = bytes >> 24, at[1] = bytes >> 16, at[2] = bytes >> 8, at[3] = bytes;
  memcpy(at + 4, packet, bytes);
  to->to += 4 + bytes;
}

/* Room for a packet and, towards the guest, for the answer to one that is refused. */
static int has_room(struct side *to) {
  if (to->from) {
    memmove(to->out, to->out + to->from, to->to - to->from);
    to->to -= to->from, to->from = 0;
  }
  return to->to + MAX_FRAME + 4 + ANSWER_BYTES <= sizeof to->out;
}

static int is_free(void) { return has_room(&sides[GUEST]) && has_room(&sides[HOST]); }

static void pass_on(int side) {
  struct side *one = &sides[side], *other = &sides[!side];
  size_t at = 0;
  while (one->have - at >= 4 && is_free()) {
    uint8_t *frame = one->in + at, answer[ANSWER_BYTES];
    size_t bytes = (size_t)frame[0] << 24 | frame[1] << 16 | frame[2] << 8 | frame[3];
    if (bytes > MAX_PACKET) end(4);
    if (one->have - at < 4 + bytes) break;
    size_t answered = 0;
    int passes = side == GUEST ? from_guest(frame + 4, bytes, answer, &answered)
                               : to_guest(frame + 4, bytes);
    if (passes) put_frame(other, frame + 4, bytes);
    else if (answered) put_frame(one, answer, answered);
    at += 4 + bytes;
  }
  memmove(one->in, one->in + at, one->have - at);
  one->have -= at;
}

static void receive(struct side *one) {
  ssize_t count = read(one->fd, one->in + one->have, sizeof one->in - one->have);
  if (count > 0) one->have += count;
  else if (count == 0 || (errno != EAGAIN && errno != EINTR)) end(0);
}

static void deliver(struct side *one) {
  if (one->from == one->to) return;
  ssize_t count = write(one->fd, one->out + one->from, one->to - one->from);
  if (count >= 0) one->from += count;
  else if (errno != EAGAIN && errno != EINTR) end(0);
  if (one->from == one->to) one->from = one->to = 0;
}

static void hear_rules(int listener) {
  if (teller < 0) {
    teller = accept4(listener, 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC);
    text_bytes = 0;
    return;
  }
  int taken = read_rules(teller);
  if (!taken) return;
  if (taken > 0) check_names();
  /* The asker may be gone, which changes nothing. */
  if (write(teller, taken > 0 ? "done\n" : "refused\n", taken > 0 ? 5 : 8) < 0) errno = 0;
  close(teller);
  teller = -1;
}

/* Waits for QEMU. */
static void meet(const int *listeners) {
  for (int side = GUEST; side < SIDES; side++) {
    struct pollfd polled[] = {{listeners[side], POLLIN, 0}, {0, POLLIN, 0}};
    while ((sides[side].fd = accept4(listeners[side], 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC)) < 0) {
      if (polled[1].revents) end(0);
      poll(polled, 2, -1);
    }
    close(listeners[side]);
    unlink(names[side]);
  }
  close(0);
}

static void serve(int listener) {
  for (int is_waiting = 0;;) {
    struct pollfd polled[SIDES + 1];
    for (int side = GUEST; side < SIDES; side++) {
      struct side *one = &sides[side];
      int events = one->have < sizeof one->in ? POLLIN : 0;
      polled[side] = (struct pollfd){one->fd, events | (one->from < one->to ? POLLOUT : 0), 0};
    }
    polled[RULES] = (struct pollfd){teller < 0 ? listener : teller, POLLIN, 0};
    /* Packets that had no room may have it by now. */
    if (poll(polled, SIDES + 1, is_waiting && is_free() ? 0 : -1) < 0) continue;
    if (polled[RULES].revents) hear_rules(listener);
    for (int side = GUEST; side < SIDES; side++)
      if (polled[side].revents & ~POLLOUT) receive(&sides[side]);
    for (int side = GUEST; side < SIDES; side++) pass_on(side);
    is_waiting = !is_free();
    for (int side = GUEST; side < SIDES; side++) deliver(&sides[side]);
  }
}

static int fail(const char *what) {
  fprintf(stderr, "network filter: %s: %s\n", what, strerror(errno));
  return 2;
}

/* Leaves a filter behind, and becomes QEMU, so that one process is started and not two. */
static int become(char **command) {
  int pairs[SIDES][2], taken, file = open(rules_file, O_RDONLY | O_CLOEXEC);
  if (file < 0) return fail(rules_file);
  while (!(taken = read_rules(file)));
  if (taken < 0) return fail("the rules are not whole");
  close(file);
  unlink(rules_file);
  int listener = listen_at(names[RULES]);
  for (int side = GUEST; side < SIDES; side++) {
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pairs[side])) return fail("socketpair");
    sides[side].fd = pairs[side][0];
  }
  int pid = fork();
  if (pid < 0) return fail("fork");
  if (!pid) {
    /* The daemon must see the end of its channels to QEMU. */
    for (int fd = 0; fd < MAX_FDS; fd++)
      if (fd != listener && fd != sides[GUEST].fd && fd != sides[HOST].fd) close(fd);
    for (int side = GUEST; side < SIDES; side++) fcntl(sides[side].fd, F_SETFL, O_NONBLOCK);
    confine();
    serve(listener);
  }
  signal(SIGPIPE, SIG_DFL);
  umask(022);
  /* Above all others first, because a pair may have one of the numbers. */
  for (int side = GUEST; side < SIDES; side++)
    pairs[side][1] = fcntl(pairs[side][1], F_DUPFD_CLOEXEC, FIRST_FD + SIDES);
  for (int side = GUEST; side < SIDES; side++) dup2(pairs[side][1], FIRST_FD + side);
  execvp(command[0], command);
  return fail(command[0]);
}

int main(int count, char **words) {
  int listeners[SOCKETS], taken;
  signal(SIGPIPE, SIG_IGN);
  umask(077);
  if (count > 1) return become(words + 1);
  while (!(taken = read_rules(0)));
  if (taken < 0) return 2;
  expect_forwards();
  for (int at = 0; at < SOCKETS; at++) listeners[at] = listen_at(names[at]);
  if (write(1, "ready\n", 6) != 6) end(0);
  close(1), close(2);
  confine();
  meet(listeners);
  serve(listeners[RULES]);
}
