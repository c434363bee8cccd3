/* Mounts and limits that the user has chosen for the sandbox. */
#define _GNU_SOURCE
#include "environment.h"
#include "options.h"
#include "payload.h"
#include <errno.h>
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/resource.h>
#include <unistd.h>

static struct { int is_set; struct rlimit value; } limits[RLIM_NLIMITS];
/* The `cgroup.procs` of the group that commands join, or -1. */
static int group_fd = -1;

/* Flags, source, target, type and data. Returns an error number, or 0. */
int mount_for_host(struct reader from) {
  uint32_t flags = read_u32(&from);
  char *source = read_text(&from), *target = read_text(&from);
  char *type = read_text(&from), *data = read_text(&from);
  if (!is_init) return EPERM;
  return mount(source, target, type, flags, data) ? errno : 0;
}

/* The path of a `cgroup.procs` or a blank text, then resources with their soft and hard limits.
 * The agent and its tools stay without them, so that a sandbox at its limit can still be served. */
int set_limits(struct reader from) {
  char *group = read_text(&from);
  if (*group && group_fd >= 0) close(group_fd);
  if (*group && (group_fd = open(group, O_WRONLY | O_CLOEXEC)) < 0) return errno;
  while (from.at < from.end) {
    uint32_t resource = read_u32(&from);
    if (resource >= RLIM_NLIMITS) return EINVAL;
    limits[resource].value.rlim_cur = read_u64(&from);
    limits[resource].value.rlim_max = read_u64(&from);
    limits[resource].is_set = 1;
  }
  return 0;
}

/* Runs in a new process. Returns 0, or -1 with `errno`. */
int apply_limits(int has_group) {
  if (!has_group && group_fd >= 0 && write(group_fd, "0", 1) < 0) return -1;
  for (int resource = 0; resource < RLIM_NLIMITS; resource++) {
    if (limits[resource].is_set && prlimit(0, resource, &limits[resource].value, 0)) return -1;
  }
  return 0;
}
