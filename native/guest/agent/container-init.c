/* The init of `docker run --init`: passes signals on to the command, collects orphans, and ends with
 * the command's code. The agent's program starts anew for this, so that the container's user can
 * look at process 1 without seeing the agent's memory. */
#define _GNU_SOURCE
#include "container-init.h"
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <unistd.h>

/* The start is complete for the agent when this descriptor is closed. */
enum { REPORT_FD = 3 };

/* The C library's functions would leave out the real-time signals that it reserves. */
static void set_blocked(uint64_t signals) {
  syscall(SYS_rt_sigprocmask, SIG_SETMASK, &signals, 0L, sizeof signals);
}

/* `program` is the agent's file. Returns only when it fails. */
void exec_init(int program, char **command, char **environment, int report) {
  size_t count = 0;
  while (command[count]) count++;
  char **words = calloc(count + 3, sizeof *words);
  if (!words || dup2(report, REPORT_FD) < 0) return;
  words[0] = INIT_NAME, words[1] = "--";
  memcpy(words + 2, command, count * sizeof *words);
  fexecve(program, words, environment);
}

static void run_command(char **command) {
  /* Otherwise the command would get a terminal's signals twice. */
  setpgid(0, 0);
  tcsetpgrp(0, getpid());
  set_blocked(0);
  execvp(command[0], command);
  int error = errno;
  fprintf(stderr, INIT_NAME ": exec %s failed: %s\n", command[0], strerror(error));
  _exit(error == ENOENT ? 127 : 126);
}

int run_init(char **command) {
  const uint64_t all = ~0ULL;
  prctl(PR_SET_NAME, INIT_NAME);
  set_blocked(all);
  fcntl(REPORT_FD, F_SETFD, FD_CLOEXEC);
  int child = fork();
  if (child < 0) return perror(INIT_NAME), 1;
  if (child == 0) run_command(command);
  close(REPORT_FD);
  for (;;) {
    int number = syscall(SYS_rt_sigtimedwait, &all, 0L, 0L, sizeof all);
    if (number > 0 && number != SIGCHLD) kill(child, number);
    for (int pid, status; (pid = waitpid(-1, &status, WNOHANG)) > 0;) {
      if (pid == child) return WIFSIGNALED(status) ? 128 + WTERMSIG(status) : WEXITSTATUS(status);
    }
  }
}
