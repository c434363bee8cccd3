/*
 * Makes the guest of a sandbox flush its file systems before QEMU obeys SIGTERM, SIGINT or SIGHUP.
 * Init sends SIGTERM to all processes at once, and no daemon may be running, so a thread in QEMU does
 * this, with QEMU's own rights: it takes the agent's port through a monitor of its own.
 *
 * The signals stay blocked until then. A daemon sees that one is pending (system/processes/end-signals.ts), and
 * repeats DEFER_SIGNAL while it pauses the guests, which also saves their memory.
 */
#define _GNU_SOURCE
#include "open-shim.h"
#include <fcntl.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/signalfd.h>
#include <time.h>
#include <unistd.h>

#define DEFER_SIGNAL SIGURG
/* As in vm/folders/vm-folder.ts. */
#define RECORD_FILE "vm.json"
#define PAUSED_FOLDER "paused"

/* The flush and QEMU's exit together take less than the 90 s after which systemd kills. */
enum { DEFER_MS = 3000, FLUSH_MS = 60000, EXIT_S = 10, TURN_MS = 100 };
/* The token of a flush for agents before 1.2, which repeat it: see old-guests/legacy-agent.ts. */
#define LEGACY_TOKEN 0xf3d7e49cu
/* From guest/agent/protocol.h. All later agents know these frames. */
#define MARK "\x9c\x1b\xe4""agent\x8f\x02\xd7""link\xf3"
enum { HELLO = 1, RENEW = 2, FILE_WORK = 12, WELCOME = 32, EXITED = 39, STREAM = 0x7ffffffe };

static sigset_t end_signals;
static int ends_fd, defers_fd, to_agent = -1, from_agent = -1;
static long deadline;
/* The start of the monitor's last response. */
static char response[2048];

static long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

static int is_readable(int fd, int timeout_ms) {
  return poll(&(struct pollfd){fd, POLLIN, 0}, 1, timeout_ms) > 0;
}

static int read_line(void) {
  size_t length = 0;
  for (char next = 0; next != '\n';) {
    if (now_ms() > deadline) return 0;
    if (!is_readable(OWN_MONITOR_FD, TURN_MS)) continue;
    if (read(OWN_MONITOR_FD, &next, 1) != 1) return 0;
    if (length < sizeof response - 1) response[length++] = next;
  }
  response[length] = 0;
  return 1;
}

/* Returns whether the command has succeeded. */
static int execute(const char *command, const char *arguments) {
  char line[320];
  int length = snprintf(line, sizeof line, "{'execute':'%s','arguments':{%s}}\n", command, arguments);
  if (write(OWN_MONITOR_FD, line, length) != length) return 0;
  while (read_line()) {
    if (!strncmp(response, "{\"return\"", 9)) return 1;
    if (!strncmp(response, "{\"error\"", 8)) return 0;
  }
  return 0;
}

static int is_running(void) { return execute("query-status", "") && strstr(response, "\"running\": true"); }

/* The names are those of qemu/command.ts. */
static int has_daemon(void) {
  return !execute("human-monitor-command", "'command-line':'info chardev'") ||
         !strstr(response, "qmp: filename=disconnected") || !strstr(response, "next: filename=disconnected");
}

/*
 * A saved guest must not run again, and neither must a guest whose folder is not in its place: the
 * next daemon continues from the saved memory, which would no longer fit the disks.
 */
static int may_resume(void) {
  char path[4096];
  return getcwd(path, sizeof path) && strrchr(path, '/')[1] != '.' && access(PAUSED_FOLDER, F_OK);
}

/* Returns when no daemon has deferred the end for a while, or none is connected. */
static void await_daemon(void) {
  struct signalfd_siginfo ignored;
  for (long until = now_ms() + DEFER_MS; now_ms() < until && has_daemon();) {
    if (!is_readable(defers_fd, TURN_MS) || read(defers_fd, &ignored, sizeof ignored) < 0) continue;
    until = now_ms() + DEFER_MS;
    deadline = now_ms() + FLUSH_MS;
  }
}

/* Uses pipes, because QEMU may make no socket. */
static int take_agent_port(void) {
  int input[2], output[2];
  char arguments[200];
  if (pipe2(input, O_NONBLOCK) || pipe2(output, O_NONBLOCK)) return 0;
  to_agent = input[1], from_agent = output[0];
  snprintf(arguments, sizeof arguments,
           "'id':'agent','backend':{'type':'file','data':{'in':'/proc/self/fd/%d','out':'/proc/self/fd/%d'}}",
           input[0], output[1]);
  return execute("chardev-change", arguments);
}

/*
 * Each turn repeats the request, because an agent drops what arrives around a hang-up. It ignores a
 * request that is under way. Returns whether the guest has flushed.
 */
static int request_flush(void) {
  /*
   * Later agents skip what precedes the mark, and earlier agents take the rest and the request for a
   * second message. The renewal releases programs that an interrupted save has left held.
   */
  static const struct { uint32_t legacy[22]; char mark[sizeof MARK - 1]; uint32_t frames[10]; } greeting = {
    {0, 0, ~0u, ~0u, LEGACY_TOKEN}, MARK, {16, HELLO, 0, 0, 0, 0, 0, 0, RENEW, 0},
  };
  static const uint32_t request[] = {20, FILE_WORK, STREAM, 's', 0, 0, 0, '/'};
  static int is_welcomed;
  /* The last eight bytes of the output: a frame's type and stream, if they end its head. */
  static uint64_t last;
  static uint8_t output[65536];
  if (!is_welcomed) (void)!write(to_agent, &greeting, sizeof greeting);
  (void)!write(to_agent, request, sizeof request);
  for (long until = now_ms() + 5 * TURN_MS; now_ms() < until;) {
    ssize_t count = is_readable(from_agent, TURN_MS) ? read(from_agent, output, sizeof output) : 0;
    for (ssize_t at = 0; at < count; at++) {
      last = last >> 8 | (uint64_t)output[at] << 56;
      if (last == WELCOME) is_welcomed = 1;
      if (is_welcomed ? last == ((uint64_t)STREAM << 32 | EXITED) : last >> 32 == LEGACY_TOKEN) return 1;
    }
  }
  return 0;
}

static void flush_guest(void) {
  deadline = now_ms() + FLUSH_MS;
  /* Warm VMs, boots and trials have no record, and nothing that outlives them. */
  if (access(RECORD_FILE, F_OK) || !execute("qmp_capabilities", "")) return;
  await_daemon();
  while (now_ms() < deadline) {
    if (is_running()) {
      if ((to_agent < 0 && !take_agent_port()) || request_flush()) return;
      continue;
    }
    if (!may_resume()) return;
    /* A daemon may be saving the guest, and resumes it otherwise. */
    if (!has_daemon()) execute("cont", "");
    poll(0, 0, TURN_MS);
  }
  fputs("the guest did not flush its file systems before the VM's end\n", stderr);
}

static void *await_end(void *unused) {
  while (!is_readable(ends_fd, -1)) {}
  flush_guest();
  /* QEMU's handler gets the signal now. Its exit writes the disks' tables, but may wait for an image. */
  pthread_sigmask(SIG_UNBLOCK, &end_signals, 0);
  for (long until = now_ms() + EXIT_S * 1000; now_ms() < until;) poll(0, 0, TURN_MS);
  _exit(1);
  return unused;
}

/* Every QEMU has GLib. A wrapper, which has yet to run QEMU, does not. */
__attribute__((weak)) void g_main_context_default(void);

/* QEMU has no other thread yet, and its later threads inherit the mask. */
__attribute__((constructor)) static void watch_end_signals(void) {
  sigset_t defers, all, own;
  pthread_t thread;
  if (!g_main_context_default || !getenv(MONITOR_VARIABLE)) return;
  sigemptyset(&end_signals), sigemptyset(&defers), sigfillset(&all);
  sigaddset(&end_signals, SIGTERM), sigaddset(&end_signals, SIGINT), sigaddset(&end_signals, SIGHUP);
  sigaddset(&defers, DEFER_SIGNAL);
  pthread_sigmask(SIG_BLOCK, &end_signals, 0), pthread_sigmask(SIG_BLOCK, &defers, 0);
  ends_fd = signalfd(-1, &end_signals, SFD_CLOEXEC);
  defers_fd = signalfd(-1, &defers, SFD_CLOEXEC);
  /* The thread must take none of QEMU's other signals. */
  pthread_sigmask(SIG_SETMASK, &all, &own);
  if (ends_fd < 0 || defers_fd < 0 || pthread_create(&thread, 0, await_end, 0))
    fputs("the thread that handles SIGTERM could not be started\n", stderr), _exit(2);
  pthread_sigmask(SIG_SETMASK, &own, 0);
}
