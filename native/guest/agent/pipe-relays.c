/* Keeps the agent away from the pipes of processes, in a guest with a client's folder. A program that
 * sends a file of that folder into a pipe holds the pipe's lock until the client responds. Any use of
 * the pipe waits for that lock, also with O_NONBLOCK, and the response would never be passed on. */
#define _GNU_SOURCE
#include "descriptors.h"
#include "helpers.h"
#include "log.h"
#include "pipe-relays.h"
#include "protocol.h"
#include "streams.h"
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

enum { PIPE, SOCKET };
static char part[FRAME_BYTES];

static ssize_t pass(int from, int to) {
  ssize_t count = read(from, part, sizeof part);
  return count > 0 ? write(to, part, count) : count;
}

/* The agent ends its side of the socket when the time for late output is up. What is in the pipe
 * then is the rest of the output. Anything later is thrown away. */
static void pass_output(void) {
  struct pollfd polled[] = {{PIPE, POLLIN, 0}, {SOCKET, POLLIN, 0}};
  while (poll(polled, 2, -1) > 0 && !polled[SOCKET].revents) if (pass(PIPE, SOCKET) <= 0) return;
  int left = 0;
  ioctl(PIPE, FIONREAD, &left);
  for (ssize_t count; left > 0 && (count = pass(PIPE, SOCKET)) > 0;) left -= count;
  shutdown(SOCKET, SHUT_WR);
  kill(getppid(), SIGIO);
  while (read(PIPE, part, sizeof part) > 0) {}
}

/* Replaces the pipe by a socket. Without memory for a helper, the pipe stays. */
static void add_relay(int *fd, int is_input) {
  int both[2];
  if (*fd < 0 || socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, both)) return;
  int pid = fork_helper(2, (int[]){*fd, both[1]});
  if (pid == 0) {
    fcntl(PIPE, F_SETFL, 0);
    if (!is_input) pass_output();
    else while (pass(SOCKET, PIPE) > 0) {}
    _exit(0);
  }
  close(both[1]), close(pid < 0 ? both[0] : *fd);
  if (pid > 0) unblock(*fd = both[0]);
}

void add_relays(struct stream *one) {
  if (one->kind != PROCESS_STREAM || one->flags & (HAS_RELAYS | HAS_TERMINAL | IS_WORK)) return;
  one->flags |= HAS_RELAYS;
  add_relay(&one->input, 1);
  add_relay(one == main_process ? &log_fd : &one->output, 0);
  add_relay(&one->errors, 0);
}

static int is_done(int fd) {
  char next;
  return shutdown(fd, SHUT_WR) || !recv(fd, &next, 1, MSG_PEEK);
}

/* For a process that has exited: whether all of its output was read. */
int relays_are_done(struct stream *one) {
  return !(one->flags & HAS_RELAYS) || is_done(one->output) & is_done(one->errors);
}
