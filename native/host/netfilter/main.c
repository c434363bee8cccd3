/*
 * Passes or drops the packets of one guest. It starts in the folder of the guest's QEMU, and ends
 * with that. Whoever may write to the folder controls it through `net-control.sock`.
 *
 * With QEMU's command line as its arguments, it takes the first
 * commands from the file `net-rules`, and becomes QEMU, which has connections to the filter as
 * descriptors 10 to 12. Without arguments it comes to a running QEMU: it reads the first commands
 * from its input, and waits at `net-guest.sock` and `net-host.sock`.
 */
#define _GNU_SOURCE
#include "sockets.h"
#include "../socket-requests.h"
#include "../seccomp.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { CONTROL = SIDES, SOCKETS };
/* Descriptors that QEMU inherits: one for each side, then the listener for its filters. */
enum { FIRST_FD = FILTER_FD - SIDES, REQUESTS = SIDES, INHERITED, MAX_FDS = 64 };
/* QEMU accepts its filters' connections only when it needs a socket, so those of ended filters pile up. */
enum { BACKLOG = 4096 };
static const char rules_file[] = "net-rules", requests_socket[] = "net-sockets.sock";
static const char *const names[SOCKETS] = {"net-guest.sock", "net-host.sock", "net-control.sock"};

static int links[SIDES];

static int listen_at(const char *name, int type) {
  struct sockaddr_un at = {.sun_family = AF_UNIX};
  strcpy(at.sun_path, name);
  unlink(name);
  int fd = socket(AF_UNIX, type | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0 || bind(fd, (void *)&at, sizeof at) || listen(fd, BACKLOG)) _exit(3);
  return fd;
}

/* Waits for QEMU. */
static void meet(const int *listeners) {
  for (int side = GUEST; side < SIDES; side++) {
    struct pollfd polled[] = {{listeners[side], POLLIN, 0}, {0, POLLIN, 0}};
    while ((links[side] = accept4(listeners[side], 0, 0, SOCK_NONBLOCK | SOCK_CLOEXEC)) < 0) {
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

/* Each of the guest's connections takes up to three descriptors. */
static void raise_file_limit(void) {
  struct rlimit files;
  if (getrlimit(RLIMIT_NOFILE, &files)) return;
  files.rlim_cur = files.rlim_max;
  setrlimit(RLIMIT_NOFILE, &files);
}

static void run(int listener) {
  /* When the host shuts down, the guest keeps its network until it is paused or has flushed. */
  signal(SIGTERM, SIG_IGN), signal(SIGINT, SIG_IGN), signal(SIGHUP, SIG_IGN);
  leave_folder();
  raise_file_limit();
  open_host_ports();
  if (!open_pollers()) _exit(3);
  confine();
  serve(links, listener);
}

static int fail(const char *what) {
  fprintf(stderr, "network filter: %s: %s\n", what, strerror(errno));
  return 2;
}

/* Leaves a filter behind, and becomes QEMU, so that one process is started and not two. */
static int become(char **command) {
  int inherited[INHERITED], file = open(rules_file, O_RDONLY | O_CLOEXEC);
  if (file < 0) return fail(rules_file);
  if (!read_start(file)) return fail("the rules are not whole");
  close(file);
  unlink(rules_file);
  inherited[REQUESTS] = listen_at(requests_socket, SOCK_SEQPACKET);
  open_broker(requests_socket);
  if (!is_broker) return fail(requests_socket);
  int listener = listen_at(names[CONTROL], SOCK_STREAM);
  for (int side = GUEST, pair[2]; side < SIDES; side++) {
    if (socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, pair)) return fail("socketpair");
    links[side] = pair[0], inherited[side] = pair[1];
  }
  int pid = fork();
  if (pid < 0) return fail("fork");
  if (!pid) {
    /* The daemon finds QEMU by its command line, and must not take the filter for it. */
    for (char **word = command; *word; word++) memset(*word, 0, strlen(*word));
    /* The daemon must see the end of its channels to QEMU. */
    for (int fd = 0; fd < MAX_FDS; fd++)
      if (fd != listener && fd != broker_fd && fd != links[GUEST] && fd != links[HOST]) close(fd);
    for (int side = GUEST; side < SIDES; side++) fcntl(links[side], F_SETFL, O_NONBLOCK);
    run(listener);
  }
  signal(SIGPIPE, SIG_DFL);
  umask(022);
  /* Above all others first, because one of them may have one of the numbers. */
  for (int at = 0; at < INHERITED; at++)
    inherited[at] = fcntl(inherited[at], F_DUPFD_CLOEXEC, FIRST_FD + INHERITED);
  for (int at = 0; at < INHERITED; at++) dup2(inherited[at], FIRST_FD + at);
  setenv(FILTER_VARIABLE, "1", 1);
  execvp(command[0], command);
  return fail(command[0]);
}

int main(int count, char **words) {
  int listeners[SOCKETS];
  signal(SIGPIPE, SIG_IGN);
  umask(077);
  /* `confine` runs too late to give a reason, or to keep QEMU from starting. */
  if (!has_seccomp()) return fail("seccomp");
  if (count > 1) return become(words + 1);
  if (!read_start(0)) return 2;
  for (int at = 0; at < SOCKETS; at++) listeners[at] = listen_at(names[at], SOCK_STREAM);
  open_broker(requests_socket);
  if (write(1, "ready\n", 6) != 6) return 0;
  close(1), close(2);
  meet(listeners);
  run(listeners[CONTROL]);
}
