/*
 * Runs a command whose arguments and environment do not fit into a frame of the agent. The daemon
 * appends them to a copy of this program in the guest, so the agents of existing templates need no
 * change. They are texts that end with a zero byte, the arguments first, followed by a `trailer`.
 *
 *   PROGRAM         becomes the command
 *   PROGRAM check   exits with the error number with which the command would fail to start, or 0
 */
#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/ptrace.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

struct trailer { uint32_t text_bytes, arguments, variables; };

static char **arguments, **variables;

/* Lists `count` texts from `*at` on, and moves that behind them. */
static char **list_texts(char **at, const char *end, uint32_t count) {
  char **texts = calloc((size_t)count + 1, sizeof *texts);
  for (uint32_t i = 0; texts && i < count; i++) {
    char *zero = memchr(*at, 0, end - *at);
    if (!zero) return errno = EINVAL, NULL;
    texts[i] = *at, *at = zero + 1;
  }
  return texts;
}

/* Returns an error number, or 0. */
static int read_command(const char *path) {
  struct trailer trailer;
  struct stat file;
  /* The daemon removes the file as soon as the command has started. A check of the sandbox's own
   * command runs before /proc is mounted. */
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd < 0) fd = open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
  if (fd < 0 || fstat(fd, &file)) return errno;
  char *bytes = mmap(0, file.st_size, PROT_READ, MAP_PRIVATE, fd, 0);
  if (bytes == MAP_FAILED) return errno;
  char *end = bytes + file.st_size - sizeof trailer;
  memcpy(&trailer, end, sizeof trailer);
  if (trailer.text_bytes > end - bytes || !trailer.arguments) return EINVAL;
  char *at = end - trailer.text_bytes;
  if (!(arguments = list_texts(&at, end, trailer.arguments))) return errno;
  return (variables = list_texts(&at, end, trailer.variables)) ? 0 : errno;
}

/* Searches the command's own PATH, as the agent does. Returns only with an error number. */
static int become_command(void) {
  environ = variables;
  execvp(arguments[0], arguments);
  return errno;
}

/* A traced process stops before the first instruction of its new program, so the kernel decides and
 * nothing runs. Where tracing is forbidden, only the real start shows an error. */
static int check_command(void) {
  int status, pid = fork();
  if (pid == 0) _exit(ptrace(PTRACE_TRACEME, 0, 0, 0) ? 0 : become_command());
  if (pid < 0 || waitpid(pid, &status, 0) < 0) return 0;
  if (WIFSTOPPED(status)) kill(pid, SIGKILL), waitpid(pid, 0, 0);
  return WIFEXITED(status) ? WEXITSTATUS(status) : 0;
}

int main(int count, char **words) {
  int error = read_command(words[0]);
  if (count > 1) return error ? error : check_command();
  const char *name = error ? words[0] : arguments[0];
  if (!error) error = become_command();
  fprintf(stderr, "%s: %s\n", name, strerror(error));
  return error == ENOENT ? 127 : 126;
}
