/*
 * Gives a sandbox's command what container engines give it: namespaces for processes, cgroups and
 * mounts, which later commands join. The process namespace lies within that of the main process, so
 * it ends with the sandbox. Mounts outside of /proc, /sys and /dev propagate in both directions.
 */
#define _GNU_SOURCE
#include "../mounts.h"
#include "container.h"
#include "descriptors.h"
#include "environment.h"
#include "payload.h"
#include "protocol.h"
#include "streams.h"
#include <sched.h>
#include <signal.h>
#include <sys/mount.h>

/* The host writes `pids_limit` to the same group. */
#define GROUP "commands"
#define CGROUP_MOUNT "/sys/fs/cgroup"
/* From Linux 5.7. Older C libraries do not name them. */
#define INTO_CGROUP (1ULL << 33)
enum { PIDFD_OPEN = 434, CLONE3 };
struct clone_request {
  uint64_t flags, pidfd, child_tid, parent_tid, exit_signal, stack, stack_size, tls;
  uint64_t set_tid, set_tid_size, cgroup;
};

int cgroup_fd = -1;
/* Refers to process 1 of the container, in a process that is about to join it. */
static int container_fd = -1;
/* The last number that the main process's namespace had given out when the container began. */
static int last_pid;

/* The group gets all of the kernel's controllers, which systemd and container engines pass on. */
static void make_group(void) {
  char names[256], wanted[2 * sizeof names] = "", *end = wanted;
  read_at(cgroup_fd, "cgroup.controllers", names, sizeof names);
  for (char *name = strtok(names, " \n"); name; name = strtok(0, " \n")) {
    end += sprintf(end, "+%s ", name);
  }
  write_at(cgroup_fd, "cgroup.subtree_control", wanted);
  mkdirat(cgroup_fd, GROUP, 0755);
}

/* Pairs of a file's name and its text. Runs as an operation on files, because a lower limit waits
 * until memory is free. */
int limit_container(struct reader from) {
  make_group();
  int group = openat(cgroup_fd, GROUP, O_PATH), error = group < 0 ? errno : 0;
  while (!error && from.at < from.end) {
    char *name = read_text(&from);
    error = write_at(group, name, read_text(&from));
  }
  return error;
}

/* Like fork. Moving a process to its group afterwards would wait for an RCU grace period. */
static int fork_into_group(const char *path, uint64_t flags) {
  int group = openat(cgroup_fd, path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  if (group < 0) return -1;
  struct clone_request request = {
    .flags = flags | INTO_CGROUP, .exit_signal = flags & CLONE_PARENT ? 0 : SIGCHLD, .cgroup = group,
  };
  int pid = syscall(CLONE3, &request, sizeof request);
  close(group);
  return pid;
}

/* A group that passes controllers on takes no processes, and its process 1 is in a group below. */
static int fork_beside(int first) {
  int pid = fork_into_group(GROUP, 0);
  if (pid >= 0 || errno != EBUSY) return pid;
  char name[32], groups[PATH_MAX] = "\n";
  snprintf(name, sizeof name, "%d/cgroup", first);
  read_at(proc_fd, name, groups + 1, sizeof groups - 1);
  char *line = strstr(groups, "\n0::/"), *path = line ? strtok(line + 5, "\n") : 0;
  return fork_into_group(path ? path : ".", 0);
}

/* Returns the agent's number of the container's process 1, or 0 without a container. */
int find_container(void) {
  for (struct stream *one = streams; one; one = one->next) {
    if (one->flags & IS_CONTAINER) return one->pid;
  }
  return 0;
}

/* Replaces the calling child of the agent by process 1 of a new container. Only a process within the
 * main process's namespace can make a namespace there. Returns 0, or -1 with `errno`. */
int create_container(void) {
  last_pid = getpid();
  make_group();
  int pid = fork_into_group(GROUP, CLONE_PARENT | CLONE_NEWPID | CLONE_NEWNS);
  if (pid > 0) _exit(0);
  return pid < 0 ? -1 : unshare(CLONE_NEWCGROUP);
}

/* Like fork; the child then calls `join_container`. A tool stays outside of the limits. */
int fork_into_container(int is_tool) {
  int first = find_container(), pid = -1;
  int usual = openat(proc_fd, "self/ns/pid_for_children", O_RDONLY | O_CLOEXEC);
  if (usual < 0) return -1;
  container_fd = syscall(PIDFD_OPEN, first, 0);
  if (container_fd >= 0 && !setns(container_fd, CLONE_NEWPID)) {
    pid = is_tool ? fork() : fork_beside(first);
  }
  if (pid == 0) return 0;
  int error = errno;
  setns(usual, CLONE_NEWPID);
  close(usual), close(container_fd);
  errno = error;
  return pid;
}

int join_container(void) { return setns(container_fd, CLONE_NEWNS | CLONE_NEWCGROUP); }

/* Works in a writable copy of the root's mount: the root may be read-only, and /etc a client's. */
static void add_files(void) {
  uint64_t attributes[4] = {0, READ_ONLY_MOUNT};
  int root = syscall(OPEN_TREE, AT_FDCWD, "/", CLONE_ALONE);
  syscall(SET_MOUNT_ATTRIBUTES, root, "", AT_EMPTY_PATH, attributes, sizeof attributes);
  mknodat(root, ".dockerenv", S_IFREG | 0755, 0);
  (void)!symlinkat("/proc/mounts", root, "etc/mtab");
  close(root);
}

static int mount_console(void) {
  return mount(0, "/dev", 0, MS_SLAVE, 0) || mount(ttyname(0), "/dev/console", 0, MS_BIND, 0);
}

/* Runs in process 1, which has its descriptors. Returns 0, or another number with `errno`. */
int prepare_container(int has_terminal) {
  const int flags = MS_NOSUID | MS_NODEV | MS_NOEXEC;
  if (mount(0, "/proc", 0, MS_SLAVE, 0) || mount("proc", "/proc", "proc", flags, 0)) return -1;
  if (mount(0, "/sys", 0, MS_SLAVE | MS_REC, 0)) return -1;
  /* Runtimes read their limits from the first cgroup mount that they find. Instructions for systemd
   * bind the host's cgroups on top, which are of no use to another kernel. */
  while (!umount2(CGROUP_MOUNT, MNT_DETACH)) {}
  if (mount("cgroup", CGROUP_MOUNT, "cgroup2", flags, 0) && errno != ENOENT) return -1;
  /* The host names processes by their numbers, also those that it has started before. */
  char number[16];
  snprintf(number, sizeof number, "%d", last_pid);
  write_text("/proc/sys/kernel/ns_last_pid", number);
  add_files();
  return has_terminal && mount_console();
}
