/*
 * Starts processes for one thread of the daemon, whose own forks would copy the page tables of all
 * its memory. The arguments are folders, in one of which the spawner makes a socket. Its parent gets
 * one of these lines through descriptor 3:
 *
 *   ready FD        the descriptor of the socket's file
 *   broken ERRNO
 *
 * The first connection is the thread's. The spawner ends when that closes, and its children run on.
 *
 * A request is its length in 4 bytes, little-endian, and words that each end with a zero:
 *
 *   ID CWD OOM_SCORE COUNT DESCRIPTOR… COUNT VARIABLE… PROGRAM ARGUMENT…
 *
 * The child's descriptors, from 0 on:
 *
 *   rPATH   the file, for reading
 *   aPATH   the file, for appending; it is created if necessary
 *   c       a connection that the thread has made before the request: see channels.c
 *   s       a socket for the listener of a seccomp filter: see refusals.c
 *   -       stays closed
 *
 * Events are lines:
 *
 *   forked ID PID TICKS    comes from the child, so that no program runs without the thread's knowledge
 *   started ID             the child runs the program
 *   failed ID ERRNO STEP   STEP is `fork`, `cwd`, `exec` or the number of a descriptor
 *   exited PID             also for the orphans of children
 */
#include "spawner.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

enum { INHERITED_FD = 3, BAD_REQUEST = 2, KERNEL_SIGNALS = 64 };

void report(const char *format, ...) {
  char line[160];
  va_list values;
  va_start(values, format);
  int length = vsnprintf(line, sizeof line, format, values);
  va_end(values);
  if (send(CONTROL_FD, line, length, MSG_NOSIGNAL) != length) _exit(0);
}

static void require(int is_done) {
  if (!is_done) report("broken %d\n", errno), _exit(1);
}

static void receive(void *to, size_t bytes) {
  for (ssize_t count; bytes; bytes -= count, to = (char *)to + count)
    if ((count = read(CONTROL_FD, to, bytes)) <= 0) _exit(0);
}

/* Takes a count and that many words. They move up, which makes room for a null pointer. */
static char **take_list(char ***next, char **end, int *count) {
  if (*next >= end || (*count = atoi(**next)) < 0 || *count >= end - *next) _exit(BAD_REQUEST);
  char **list = *next;
  memmove(list, list + 1, *count * sizeof *list);
  list[*count] = 0;
  *next += *count + 1;
  return list;
}

static void serve_request(void) {
  uint32_t bytes;
  receive(&bytes, sizeof bytes);
  char *text = malloc(bytes);
  if (!text || !bytes) _exit(BAD_REQUEST);
  receive(text, bytes);
  size_t count = 0;
  for (size_t at = 0; at < bytes; at++) count += !text[at];
  char **words = calloc(count + 1, sizeof *words), *word = text;
  if (!words || text[bytes - 1] || count < 3) _exit(BAD_REQUEST);
  for (size_t at = 0; at < count; at++, word += strlen(word) + 1) words[at] = word;

  struct request request = {.id = strtoul(words[0], 0, 10), .cwd = words[1], .oom_score = words[2]};
  char **next = words + 3, **end = words + count;
  int variables;
  request.fds = take_list(&next, end, &request.fd_count);
  request.environment = take_list(&next, end, &variables);
  request.arguments = next;
  if (next == end || request.fd_count > MAX_FDS) _exit(BAD_REQUEST);
  update_channels();
  start_child(&request);
  close_channels(request.id);
  free(words);
  free(text);
}

static void reap(int signals) {
  struct signalfd_siginfo ignored;
  if (read(signals, &ignored, sizeof ignored) < 0) return;
  for (int pid; (pid = waitpid(-1, 0, WNOHANG)) > 0;) close_refusals(pid), report("exited %d\n", pid);
}

/* Libraries of the daemon open some files without O_CLOEXEC. */
static void replace_descriptors(void) {
  if (dup2(INHERITED_FD, CONTROL_FD) < 0 || fcntl(CONTROL_FD, F_SETFD, FD_CLOEXEC)) _exit(1);
  require(!fcntl(CONTROL_FD, F_SETFL, 0));
  for (int fd = 1; fd < MAX_FDS; fd++) require(dup3(0, fd, O_CLOEXEC) == fd);
  require(!fcntl(0, F_SETFD, FD_CLOEXEC));
  DIR *folder = opendir("/proc/self/fd");
  require(folder != 0);
  for (struct dirent *entry; (entry = readdir(folder));) {
    int fd = atoi(entry->d_name);
    if (fd > CONTROL_FD && fd != dirfd(folder)) close(fd);
  }
  closedir(folder);
}

/* Returns a descriptor for SIGCHLD. Children would inherit the signals that are ignored. */
static int reset_signals(void) {
  /* Without the C library, which refuses the signals that it uses itself. */
  const uint64_t default_action[4] = {0};
  for (int number = 1; number <= KERNEL_SIGNALS; number++)
    syscall(SYS_rt_sigaction, number, default_action, 0, KERNEL_SIGNALS / 8);
  sigset_t set;
  sigemptyset(&set);
  /* A daemon that pauses its guests for the host's shutdown still needs its spawners. */
  sigaddset(&set, SIGTERM), sigaddset(&set, SIGINT), sigaddset(&set, SIGHUP);
  sigaddset(&set, SIGCHLD);
  sigprocmask(SIG_SETMASK, &set, 0);
  return signalfd(-1, &set, SFD_CLOEXEC | SFD_NONBLOCK);
}

int main(int count, char **words) {
  if (count < 2) return BAD_REQUEST;
  replace_descriptors();
  int signals = reset_signals();
  require(signals >= 0);
  /* A network filter outlives its VM. If the daemon is process 1, nobody else would reap it. */
  prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0);
  int file = listen_for_channels(words + 1);
  require(file >= 0);
  int refusals = open_refusals();
  require(refusals >= 0);
  report("ready %d\n", file);
  int thread = accept_thread();
  if (thread < 0 || dup3(thread, CONTROL_FD, O_CLOEXEC) < 0) return 1;
  close(thread);
  for (;;) {
    struct pollfd polled[MAX_CHANNELS + 4] = {
      {CONTROL_FD, POLLIN, 0}, {signals, POLLIN, 0}, {refusals, POLLIN, 0},
    };
    if (poll(polled, 3 + poll_channels(polled + 3), -1) < 0 && errno != EINTR) return 1;
    if (polled[2].revents) serve_refusals();
    if (polled[1].revents) reap(signals);
    if (polled[0].revents) serve_request();
    else update_channels();
  }
}
