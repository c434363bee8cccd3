/*
 * The guest's agent. The init script of the initial root becomes this program, with two words: the
 * port to the host, and the folder for the image. In a base snapshot a third word names the drive
 * on which the image will arrive. Without words it serves descriptor 3 as an ordinary program and
 * ends with its host.
 */
#define _GNU_SOURCE
#include "accept.h"
#include "addresses.h"
#include "attachments.h"
#include "container-init.h"
#include "descriptors.h"
#include "environment.h"
#include "folders.h"
#include "helpers.h"
#include "hold.h"
#include "host-locks.h"
#include "kill.h"
#include "late-output.h"
#include "link.h"
#include "log.h"
#include "networks.h"
#include "processes.h"
#include "protocol.h"
#include "reaper.h"
#include "requests.h"
#include "reseed.h"
#include "root.h"
#include "streams.h"
#include "timing.h"
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/io.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

enum { MAX_STREAMS = 2000, LAST_WORDS_MS = 3000 };

static struct pollfd polled[4 + 3 * MAX_STREAMS + MAX_NETWORKS + MAX_FOLDERS];

static void connected(struct stream *one) {
  int error = 0;
  socklen_t size = sizeof error;
  getsockopt(one->output, SOL_SOCKET, SO_ERROR, &error, &size);
  one->connecting = 0;
  if (error) {
    send_number(DONE, one->id, error);
    remove_stream(one);
  } else send_frame(STARTED, one->id, 0, 0);
}

static int awaits_report(const struct stream *one) {
  return one->report >= 0 && (one->connecting || one->kind == WRITE_STREAM);
}

/* Shortens the timeout to the end of the pause. */
static int is_paused(struct stream *one, int *timeout_ms) {
  long left = one->paused_until && !one->exited ? one->paused_until - now_ms() : 0;
  if (left <= 0) return one->paused_until = 0;
  shorten_timeout(timeout_ms, left);
  return 1;
}

/* A descriptor without a wanted event is left out, because poll reports its end all the same. */
static int poll_streams(int count, int *timeout_ms) {
  int has_room = link_has_room();
  for (struct stream *one = streams; one && count < 4 + 3 * MAX_STREAMS - 3; one = one->next) {
    int wants = one->flags & IS_UNHEARD || (has_room && one->credit > 0);
    if (one->kind == ACCEPT_STREAM) wants = has_room;
    if (one->flags & IS_COMMAND && !log_wants_more()) wants = 0;
    if (!attachment_room(one, 0)) wants = 0;
    int has_input = one->waiting_from < one->waiting_bytes || one->connecting;
    if (one->connecting && one->report >= 0) has_input = 0;
    if (is_paused(one, timeout_ms)) wants = has_input = 0;
    poll_late_output(one, wants, timeout_ms);
    int output = wants && !one->connecting && !has_reached_limit(one, 0) ? one->output : -1;
    int errors = wants && !has_reached_limit(one, 1) ? one->errors : -1;
    int third = awaits_report(one) ? one->report : errors;
    polled[count++] = (struct pollfd){has_input ? input_of(one) : -1, POLLOUT, 0};
    polled[count++] = (struct pollfd){output, POLLIN, 0};
    polled[count++] = (struct pollfd){third, POLLIN, 0};
  }
  return count;
}

static size_t output_share(int count) {
  int ready = 0;
  for (int at = 4; at < count; at += 3) ready += !!polled[at + 1].revents + !!polled[at + 2].revents;
  return share_of_turn(ready);
}

/* The streams are those of `poll_streams`, in its order, unless one was removed meanwhile. */
static void serve_streams(int count) {
  struct stream *one = streams;
  size_t share = output_share(count);
  for (int at = 4; at < count && one; at += 3) {
    struct stream *next = one->next;
    uint32_t id = one->id;
    if (polled[at].revents) {
      if (one->connecting) connected(one);
      else write_input(one);
    }
    if (polled[at + 1].revents && find_stream(id) == one) {
      if (one->kind == ACCEPT_STREAM) accept_connection(one);
      else read_output(one, &one->output, OUTPUT, share);
    }
    if (polled[at + 2].revents && find_stream(id) == one) {
      if (!awaits_report(one)) read_output(one, &one->errors, ERRORS, share);
      else if (one->kind == PROCESS_STREAM) finish_start(one);
      else read_report(one);
    }
    one = next;
  }
}

/* The sandbox ends with its command, as soon as the host has its last words. */
static void end_with_main(void) {
  static long since;
  static int is_told;
  if (!main_process || !main_process->exited) return;
  if (!since && log_blocks && !log_is_told()) return;
  if (!since) since = now_ms();
  if (log_fd >= 0) log_read();
  /* The host finds out from the kernel's messages that memory ran out. */
  log_read_kernel();
  if (!is_told && (log_fd < 0 || !host_is_there || now_ms() - since > 100)) {
    uint32_t end[2] = {WEXITSTATUS(main_process->status), 0};
    if (WIFSIGNALED(main_process->status)) end[0] = 0, end[1] = WTERMSIG(main_process->status);
    log_send();
    send_frame(EXITED, main_process->id, end, sizeof end);
    is_told = 1;
  }
  int is_heard = is_told && link_is_idle() && log_is_told();
  if (host_confirms_end && !(main_process->flags & IS_UNHEARD)) is_heard = 0;
  if (!is_heard && host_is_there && now_ms() - since < LAST_WORDS_MS) return;
  if (!is_init) exit(0);
  power_off();
}

static int open_signals(void) {
  sigset_t wanted;
  sigemptyset(&wanted);
  sigaddset(&wanted, SIGCHLD);
  sigaddset(&wanted, SIGIO);
  sigaddset(&wanted, SIGALRM);
  sigprocmask(SIG_BLOCK, &wanted, 0);
  signal(SIGPIPE, SIG_IGN);
  return signalfd(-1, &wanted, SFD_NONBLOCK | SFD_CLOEXEC);
}

/* Kernels before 6.14 leave the old timer running that they do not use. Each of its ticks, 36 times
 * a second, wakes the host's emulation of it. */
static void stop_unused_timer(void) {
#ifdef __x86_64__
  char name[16] = "";
  int fd = open("/sys/devices/system/clockevents/clockevent0/current_device", O_RDONLY | O_CLOEXEC);
  ssize_t length = fd < 0 ? 0 : read(fd, name, sizeof name - 1);
  if (fd >= 0) close(fd);
  if (length <= 0 || !strncmp(name, "pit", 3) || ioperm(0x40, 4, 1)) return;
  /* Counts down once, then stands still. */
  outb(0x30, 0x43);
  outb(0, 0x40);
  outb(0, 0x40);
  ioperm(0x40, 4, 0);
#endif
}

static void boot_image(void) {
  int error = enter_root();
  if (!error) return;
  printf("templatecenter: the root filesystem does not mount: %s\n", strerror(error));
  fflush(stdout);
  tcdrain(1);
  power_off();
}

int main(int count, char **words) {
  if (count > 2 && !strcmp(words[0], INIT_NAME)) return run_init(words + 2);
  if (count == 3 && !strcmp(words[1], "--locks")) return hold_host_locks(words[2]);
  link_fd = count > 1 ? open(words[1], O_RDWR | O_CLOEXEC) : 3;
  if (link_fd < 0) return perror(words[1]), 1;
  fcntl(link_fd, F_SETFD, FD_CLOEXEC);
  unblock(link_fd);
  link_listen((struct link_listener){handle_frame, leave_host});
  is_in_guest = count > 1;
  is_init = getpid() == 1;
  int signal_fd = open_signals();
  fcntl(link_fd, F_SETOWN, getpid());
  if (is_init) stop_unused_timer(), read_own_subnet();
  umask(022);
  if (is_in_guest) open_random();
  if (count > 2) prepare_root(words[2], words[3]), prepare_reapers(count, words);
  if (count == 3) boot_image();
  if (is_in_guest) host_left(), link_read();
  for (;;) {
    int link_events = POLLIN | (link_is_idle() ? 0 : POLLOUT);
    int is_ending = main_process && main_process->exited;
    polled[0] = (struct pollfd){signal_fd, POLLIN, 0};
    polled[1] = (struct pollfd){host_is_there || !is_in_guest ? link_fd : -1, link_events, 0};
    polled[2] = (struct pollfd){log_wants_more() ? log_fd : -1, POLLIN, 0};
    polled[3] = (struct pollfd){kernel_fd, POLLIN, 0};
    int timeout_ms = -1, used = poll_streams(4, &timeout_ms);
    int first_folder = used + poll_networks(polled + used);
    int all = first_folder + poll_folders(polled + first_folder, &timeout_ms);
    enforce_timeouts(&timeout_ms);
    poll_attachments(&timeout_ms);
    if (is_ending) shorten_timeout(&timeout_ms, 20);
    if (poll(polled, all, timeout_ms) < 0) continue;
    serve_networks(polled + used);
    serve_folders(polled + first_folder);
    if (polled[0].revents) {
      struct signalfd_siginfo one;
      while (read(signal_fd, &one, sizeof one) == sizeof one) {}
      reap();
      if (!host_is_there) link_read();
    }
    serve_streams(used);
    if (polled[2].revents) log_read();
    if (polled[3].revents) log_read_kernel();
    if (polled[1].revents & POLLIN) link_read();
    serve_hold();
    tell_ends();
    serve_attachments();
    if (host_is_there) log_send();
    link_write();
    end_with_main();
  }
}
