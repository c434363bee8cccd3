/* Starts the process of one request, and waits until it runs its program or has failed. */
#include "spawner.h"
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <string.h>
#include <unistd.h>

/* Steps from 0 on are descriptors. */
enum { FORK = -1, CWD = -2, EXEC = -3 };
enum { START_TIME_FIELD = 22, FILE_MODE = 0600 };
struct failure { int step, error; };

/* Returns the start time in /proc/self/stat, or 0 with errno. */
static const char *read_start_ticks(void) {
  static char stat[1024];
  int fd = open("/proc/self/stat", O_RDONLY | O_CLOEXEC);
  if (fd < 0 || read(fd, stat, sizeof stat - 1) < 0) return 0;
  close(fd);
  errno = EINVAL;
  /* The second field is the name in parentheses, which may contain blanks. */
  char *rest = strrchr(stat, ')'), *field = 0;
  for (int number = 2; rest && number <= START_TIME_FIELD; number++) field = strsep(&rest, " ");
  return rest ? field : 0;
}

/* A container may have made /proc read-only. A guest works without the score. */
static void set_oom_score(const char *score) {
  int fd = *score ? open("/proc/self/oom_score_adj", O_WRONLY | O_CLOEXEC) : -1;
  if (fd < 0) return;
  (void)!write(fd, score, strlen(score));
  close(fd);
}

static int open_descriptor(const struct request *request, int fd) {
  const char *word = request->fds[fd];
  if (*word == 'c') return find_channel(request->id, fd);
  if (*word == 's') return refusals_socket();
  if (*word == 'r') return open(word + 1, O_RDONLY | O_CLOEXEC);
  if (*word == 'a') return open(word + 1, O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC, FILE_MODE);
  errno = EINVAL;
  return -1;
}

/* Returns only after a failure, with its step and errno. */
static int become(const struct request *request) {
  const char *ticks = read_start_ticks();
  if (!ticks || setsid() < 0) return FORK;
  if (chdir(request->cwd)) return CWD;
  for (int fd = 0; fd < request->fd_count; fd++) {
    if (*request->fds[fd] == '-') continue;
    int opened = open_descriptor(request, fd);
    if (opened < 0 || dup2(opened, fd) < 0) return fd;
    close(opened);
  }
  set_oom_score(request->oom_score);
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, 0);
  report("forked %u %d %s\n", request->id, getpid(), ticks);
  execve(request->arguments[0], request->arguments, request->environment);
  return EXEC;
}

static void report_failure(uint32_t id, struct failure failure) {
  static const char *const names[] = {[-FORK] = "fork", [-CWD] = "cwd", [-EXEC] = "exec"};
  if (failure.step >= 0) report("failed %u %d %d\n", id, failure.error, failure.step);
  else report("failed %u %d %s\n", id, failure.error, names[-failure.step]);
}

void start_child(const struct request *request) {
  /* A successful exec closes the pipe. */
  int result[2];
  if (pipe2(result, O_CLOEXEC)) return report_failure(request->id, (struct failure){FORK, errno});
  int pid = fork();
  struct failure failure = {FORK, errno};
  if (!pid) {
    failure.step = become(request);
    failure.error = errno;
    (void)!write(result[1], &failure, sizeof failure);
    _exit(127);
  }
  close(result[1]);
  if (pid < 0 || read(result[0], &failure, sizeof failure) > 0) report_failure(request->id, failure);
  else report("started %u\n", request->id);
  close(result[0]);
}
