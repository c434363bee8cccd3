/*
 * Passes or drops the packets of one guest. It starts in the folder of the guest's QEMU, and ends
 * with that. Whoever may write to the folder controls it through `net-control.sock`.
 *
 * With the path of the listen shim and QEMU's command line as its arguments, it takes the first
 * commands from the file `net-rules`, and becomes QEMU, which has connections to the filter as
 * descriptors 10 and 11. Without arguments it comes to a running QEMU: it reads the first commands
 * from its input, and waits at `net-guest.sock` and `net-host.sock`.
 */
#define _GNU_SOURCE
#include "netfilter.h"
#include "../seccomp.h"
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
enum { MAX_PACKET = 69632, MAX_FRAME = MAX_PACKET + 4 };
enum { CONTROL = SIDES, SOCKETS };
/* Descriptors that QEMU inherits: one for each side, then the shim's file. */
enum { FIRST_FD = 10, SHIM = SIDES, INHERITED, MAX_FDS = 64 };
static const char shim_path[] = "/proc/self/fd/12";
static const char rules_file[] = "net-rules";
static const char *const names[SOCKETS] = {"net-guest.sock", "net-host.sock", "net-control.sock"};

static struct side {
  int fd;
  size_t have, from, to;
  uint8_t in[2 * MAX_FRAME];
  uint8_t out[4 * MAX_FRAME];
} sides[SIDES];

static int listen_at(const char *name) {
  struct sockaddr_un at = {.sun_family = AF_UNIX};
  strcpy(at.sun_path, name);
  unlink(name);
  int fd = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0 || bind(fd, (void *)&at, sizeof at) || listen(fd, 4)) _exit(3);
  return fd;
}

static void put_frame(struct side *to, const uint8_t *packet, size_t bytes) {
  uint8_t *at = to->out + to->to;
  at[0] = bytes >> 24, at[1] = bytes >> 16, at[2] = bytes >> 8, at[3] = bytes;
  memcpy(at + 4, packet, bytes);
  to->to += 4 + bytes;
}

/* Room for a packet and for an answer. */
static int has_room(struct side *to) {
  if (to->from) {
    memmove(to->out, to->out + to->from, to->to - to->from);
    to->to -= to->from, to->from = 0;
  }
  return to->to + MAX_FRAME + 4 + ANSWER_BYTES <= sizeof to->out;
}

static int is_free(void) { return has_room(&sides[GUEST]) && has_room(&sides[HOST]); }

/* Returns the milliseconds until more may pass at the rate, or -1 if the rate holds nothing up. */
static int pass_on(int side) {
  struct side *one = &sides[side], *other = &sides[!side];
  size_t at = 0;
  int delay = 0;
  while (one->have - at >= 4 && is_free() && !(delay = rate_delay(side))) {
    uint8_t *frame = one->in + at, answer[ANSWER_BYTES];
    size_t bytes = (size_t)frame[0] << 24 | frame[1] << 16 | frame[2] << 8 | frame[3];
    if (bytes > MAX_PACKET) _exit(4);
    if (one->have - at < 4 + bytes) break;
    size_t answered = 0;
    int passes = side == GUEST ? from_guest(frame + 4, bytes, answer, &answered)
                               : to_guest(frame + 4, bytes, answer, &answered);
    if (passes) put_frame(other, frame + 4, bytes), count_packet(side, bytes);
    if (answered) put_frame(one, answer, answered);
    at += 4 + bytes;
  }
  memmove(one->in, one->in + at, one->have - at);
  one->have -= at;
  return delay ? delay : -1;
}

/* Without a sign, -1 is the longest. */
static int shorter(unsigned one, unsigned other) { return one < other ? one : other; }

/* Sends the guest the frames that are due. Returns the milliseconds until the next one, or -1. */
static int send_due(void) {
  size_t bytes;
  for (const uint8_t *due; is_free() && ((due = next_syn(&bytes)) || (due = next_fallback(&bytes)));)
    put_frame(&sides[GUEST], due, bytes), count_packet(HOST, bytes);
  return is_free() ? shorter(syn_delay(), fallback_delay()) : -1;
}

static void receive(struct side *one) {
  ssize_t count = read(one->fd, one->in + one->have, sizeof one->in - one->have);
  if (count > 0) one->have += count;
  else if (count == 0 || (errno != EAGAIN && errno != EINTR)) _exit(0);
}

static void deliver(struct side *one) {
  if (one->from == one->to) return;
  ssize_t count = write(one->fd, one->out + one->from, one->to - one->from);
  if (count >= 0) one->from += count;
  else if (errno != EAGAIN && errno != EINTR) _exit(0);
  if (one->from == one->to) one->from = one->to = 0;
}

/* Waits for QEMU. */
static void meet(const int *listeners) {
  for (int side = GUEST; side < SIDES; side++) {
    struct pollfd polled[] = {{listeners[side], POLLIN, 0}, {0, POLLIN, 0}};
    while ((sides[side].fd = accept4(listeners[side], 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC)) < 0) {
      if (polled[1].revents) _exit(0);
      poll(polled, 2, -1);
    }
    close(listeners[side]);
    unlink(names[side]);
  }
  close(0);
}

/* The process that works in a guest's folder is its QEMU. Descriptor 0 shows whose filter this is. */
static void leave_folder(void) {
  if (open(".", O_PATH) != 0 || chdir("/")) _exit(3);
}

static void serve(int listener) {
  leave_folder();
  open_host_ports();
  confine();
  for (int is_waiting = 0, delay = -1;;) {
    struct pollfd polled[SOCKETS + 1];
    for (int side = GUEST; side < SIDES; side++) {
      struct side *one = &sides[side];
      int events = one->have < sizeof one->in ? POLLIN : 0;
      polled[side] = (struct pollfd){one->fd, events | (one->from < one->to ? POLLOUT : 0), 0};
    }
    polled[CONTROL] = (struct pollfd){control_fd, POLLIN | (has_control_output() ? POLLOUT : 0), 0};
    polled[SOCKETS] = (struct pollfd){listener, POLLIN, 0};
    /* Packets that had no room may have it by now. */
    if (poll(polled, SOCKETS + 1, is_waiting && is_free() ? 0 : delay) < 0) continue;
    if (polled[CONTROL].revents & ~POLLOUT) read_control();
    if (polled[SOCKETS].revents) accept_control(listener);
    for (int side = GUEST; side < SIDES; side++)
      if (polled[side].revents & ~POLLOUT) receive(&sides[side]);
    delay = pass_on(GUEST);
    delay = shorter(delay, pass_on(HOST));
    delay = shorter(delay, send_due());
    is_waiting = !is_free();
    write_control();
    for (int side = GUEST; side < SIDES; side++) deliver(&sides[side]);
  }
}

static int fail(const char *what) {
  fprintf(stderr, "network filter: %s: %s\n", what, strerror(errno));
  return 2;
}

/* Leaves a filter behind, and becomes QEMU, so that one process is started and not two. */
static int become(const char *shim, char **command) {
  int inherited[INHERITED], file = open(rules_file, O_RDONLY | O_CLOEXEC);
  if (file < 0) return fail(rules_file);
  if (!read_start(file)) return fail("the rules are not whole");
  close(file);
  unlink(rules_file);
  if ((inherited[SHIM] = open(shim, O_RDONLY | O_CLOEXEC)) < 0) return fail(shim);
  int listener = listen_at(names[CONTROL]);
  for (int side = GUEST, pair[2]; side < SIDES; side++) {
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair)) return fail("socketpair");
    sides[side].fd = pair[0], inherited[side] = pair[1];
  }
  int pid = fork();
  if (pid < 0) return fail("fork");
  if (!pid) {
    /* The daemon finds QEMU by its command line, and must not take the filter for it. */
    for (char **word = command; *word; word++) memset(*word, 0, strlen(*word));
    /* The daemon must see the end of its channels to QEMU. */
    for (int fd = 0; fd < MAX_FDS; fd++)
      if (fd != listener && fd != sides[GUEST].fd && fd != sides[HOST].fd) close(fd);
    for (int side = GUEST; side < SIDES; side++) fcntl(sides[side].fd, F_SETFL, O_NONBLOCK);
    serve(listener);
  }
  signal(SIGPIPE, SIG_DFL);
  umask(022);
  /* Above all others first, because one of them may have one of the numbers. */
  for (int at = 0; at < INHERITED; at++)
    inherited[at] = fcntl(inherited[at], F_DUPFD_CLOEXEC, FIRST_FD + INHERITED);
  for (int at = 0; at < INHERITED; at++) dup2(inherited[at], FIRST_FD + at);
  /* By descriptor, because the variable cannot have a path with a blank or a colon. */
  setenv("LD_PRELOAD", shim_path, 1);
  execvp(command[0], command);
  return fail(command[0]);
}

int main(int count, char **words) {
  int listeners[SOCKETS];
  signal(SIGPIPE, SIG_IGN);
  umask(077);
  /* `confine` runs too late to give a reason, or to keep QEMU from starting. */
  if (!has_seccomp()) return fail("seccomp");
  if (count > 2) return become(words[1], words + 2);
  if (!read_start(0)) return 2;
  for (int at = 0; at < SOCKETS; at++) listeners[at] = listen_at(names[at]);
  if (write(1, "ready\n", 6) != 6) return 0;
  close(1), close(2);
  meet(listeners);
  serve(listeners[CONTROL]);
}
