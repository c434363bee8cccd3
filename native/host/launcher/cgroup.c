/* Enters a new cgroup before QEMU runs, so that all its memory, threads and children count. */
#include "launcher.h"
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

static int set(int folder, const char *file, const char *value) {
  int fd = openat(folder, file, O_WRONLY | O_CLOEXEC);
  if (fd < 0) return -1;
  return write(fd, value, strlen(value)) < 0 ? -1 : close(fd);
}

void enter_cgroup(const char *dir, char **settings, int count) {
  if (mkdir(dir, 0755)) fail(dir);
  int folder = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (folder < 0) fail(dir);
  for (int at = 0; at < count; at++) {
    char *value = strchr(settings[at], '=');
    if (!value) errno = EINVAL, fail(settings[at]);
    *value++ = 0;
    /* The kernel lacks the files of controllers that are not delegated, which `doctor` reports. */
    if (set(folder, settings[at], value) && errno != ENOENT) fail(settings[at]);
  }
  if (set(folder, "cgroup.procs", "0")) fail("cgroup.procs");
}
