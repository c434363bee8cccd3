/*
 * Collects the orphans of commands. They would go to the image's command, which is process 1 and
 * rarely expects them. The kernel prefers an ancestor that asks for them, but only one in the same
 * namespace, which the agent is not. So each command gets a parent there: its reaper.
 */
#define _GNU_SOURCE
#include "environment.h"
#include "protocol.h"
#include "reaper.h"
#include "streams.h"
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <sys/wait.h>
#include <unistd.h>

enum { KILLED_REAPER = -1, CHECK_US = 100000, MAX_DESCRIPTORS = 4096, STATUS_FIELD = 52 };
/* The system call of Linux 5.9, which older C libraries do not name. */
enum { CLOSE_RANGE = 436 };

/* A command's exit, as its reaper reports it. */
struct exit_report { int pid, status; };

static int reports[2] = {-1, -1};
static char *title;
static size_t title_bytes;

/* A report raises SIGIO. `words` are the agent's arguments, which reapers replace by their name. */
void prepare_reapers(int count, char **words) {
  title = words[0];
  title_bytes = words[count - 1] + strlen(words[count - 1]) - title;
  if (pipe2(reports, O_CLOEXEC)) return;
  fcntl(reports[0], F_SETOWN, getpid());
  fcntl(reports[0], F_SETFL, O_NONBLOCK | O_ASYNC);
}

/* The idle command of busybox collects orphans itself, and tools leave none. In a container they
 * go to its process 1. */
int needs_reaper(int flags) {
  if (flags & (IS_CONTAINER | JOINS_CONTAINER)) return 0;
  return reports[0] >= 0 && main_process && !((main_process->flags | flags) & IS_TOOL);
}

/* The number by which the agent knows the calling process. */
int read_outer_pid(void) {
  char number[16] = "";
  return readlinkat(proc_fd, "self", number, sizeof number - 1) > 0 ? atoi(number) : 0;
}

/* Runs until the command and all that it has left behind have ended. */
static void run_reaper(int command, int pid_fd) {
  struct exit_report report = {0, 0};
  (void)!read(pid_fd, &report.pid, sizeof report.pid);
  /* The pipes of other streams must not stay open here. */
  dup2(reports[1], 0);
  if (syscall(CLOSE_RANGE, 1, ~0U, 0)) for (int fd = 1; fd < MAX_DESCRIPTORS; fd++) close(fd);
  prctl(PR_SET_NAME, "reaper");
  strncpy(title, "reaper", title_bytes);
  for (int pid; (pid = wait(&report.status)) > 0;) {
    if (pid == command) (void)!write(0, &report, sizeof report);
  }
  _exit(0);
}

/* Makes the calling process a reaper. Returns 0 in its child, which is to be the command, or -1. */
int fork_below_reaper(void) {
  int pid_pipe[2];
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, 0);
  if (prctl(PR_SET_CHILD_SUBREAPER, 1) || pipe2(pid_pipe, O_CLOEXEC)) return -1;
  int command = fork();
  if (command < 0) return -1;
  if (command > 0) close(pid_pipe[1]), run_reaper(command, pid_pipe[0]);
  int pid = read_outer_pid();
  return write(pid_pipe[1], &pid, sizeof pid) == sizeof pid ? 0 : -1;
}

/* After `kill -9` of its reaper, a command belongs to process 1. Its status can be read while it is
 * a zombie. If process 1 was faster, the command counts as killed, too. */
static void check_orphaned_command(struct stream *one) {
  char path[32], text[1024];
  snprintf(path, sizeof path, "%d/stat", one->pid);
  int fd = openat(proc_fd, path, O_RDONLY | O_CLOEXEC);
  ssize_t length = fd < 0 ? 0 : read(fd, text, sizeof text - 1);
  if (fd >= 0) close(fd);
  text[length < 0 ? 0 : length] = 0;
  /* The second field is the name in brackets, and the third the state. */
  char *field = strrchr(text, ')');
  if (field && field[2] != 'Z') return;
  for (int number = 2; field && number < STATUS_FIELD; number++) field = strchr(field + 1, ' ');
  one->exited = 1;
  one->status = field ? atoi(field) : SIGKILL;
}

void note_reaper_exit(int pid) {
  for (struct stream *one = streams; one; one = one->next) {
    if (one->reaper == pid) one->reaper = KILLED_REAPER;
  }
}

/* A reaper reports before it exits, so call this after `note_reaper_exit`. */
void read_reaper_reports(void (*note_exit)(int pid, int status)) {
  struct exit_report report;
  while (reports[0] >= 0 && read(reports[0], &report, sizeof report) == sizeof report) {
    note_exit(report.pid, report.status);
  }
  for (struct stream *one = streams; one; one = one->next) {
    if (one->reaper != KILLED_REAPER || one->exited) continue;
    check_orphaned_command(one);
    if (!one->exited) setitimer(ITIMER_REAL, &(struct itimerval){.it_value.tv_usec = CHECK_US}, 0);
  }
}
