/* Mounts a client's folder. A helper puts it in place, and then passes on the client's notices of
 * changes: both may wait for responses to other requests. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "descriptors.h"
#include "environment.h"
#include "file-users.h"
#include "folder-mount.h"
#include "folder-notices.h"
#include "fuse.h"
#include "helpers.h"
#include "payload.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { CLONE_WITH_CHILDREN = 0x8001, FROM_DESCRIPTOR_THROUGH_LINKS = 0x14 };
enum { MAX_INNER = 128 };
/* From Linux 5.6. */
enum { OPENAT2 = 437, RESOLVE_BENEATH = 8 };
/* As in null-file.ts. The root of any other client's mount has the inode 1. */
enum { NULL_INODE = 3 };

/* Returns a mount that has no place yet, or -1. */
static int create_mount(int device, int flags) {
  char number[16], most[16];
  snprintf(number, sizeof number, "%d", device);
  snprintf(most, sizeof most, "%d", FUSE_DATA_BYTES);
  const char *options[][2] = {
    {"source", "client"}, {"fd", number}, {"rootmode", flags & IS_FILE ? "100000" : "40000"},
    {"user_id", "0"}, {"group_id", "0"}, {"max_read", most}, {"allow_other", 0},
  };
  int context = syscall(FSOPEN, "fuse", CLOSE_ON_EXEC), failed = context < 0;
  for (size_t i = 0; i < sizeof options / sizeof *options && !failed; i++) {
    const char *value = options[i][1];
    failed = syscall(FSCONFIG, context, value ? SET_TEXT : SET_FLAG, options[i][0], value, 0);
  }
  if (!failed && flags & (IS_VOLUME | CHECKS_PERMISSIONS)) {
    failed = syscall(FSCONFIG, context, SET_FLAG, "default_permissions", 0L, 0);
  }
  failed = failed || syscall(FSCONFIG, context, CREATE, 0L, 0L, 0);
  int attributes = NO_SUID_DEV_ATIME | !!(flags & IS_READ_ONLY);
  int fd = failed ? -1 : syscall(FSMOUNT, context, CLOSE_ON_EXEC, attributes);
  if (context >= 0) close(context);
  return fd;
}

static int put_mount(int fd, char *path, int is_file) {
  if (make_path(path, is_file, 0, 0, MAX_LINKS)) return -1;
  return syscall(MOVE_MOUNT, fd, "", AT_FDCWD, path, FROM_DESCRIPTOR_THROUGH_LINKS);
}

/* Mounts only a folder or file of the volume. No link leads out of the volume. */
static int put_subpath(int whole, char *path, const char *subpath) {
  uint64_t how[3] = {O_PATH, 0, RESOLVE_BENEATH};
  struct stat found;
  int part = syscall(OPENAT2, whole, subpath, how, sizeof how);
  if (part < 0 || fstat(part, &found)) return -1;
  /* The kernel copies only a mount that has a place. */
  char temporary[] = "/dev/.subpath-XXXXXX";
  if (!mkdtemp(temporary)) return -1;
  int copy = put_mount(whole, temporary, 0) ? -1 : syscall(OPEN_TREE, part, "", CLONE_ALONE | AT_EMPTY_PATH);
  int error = copy < 0 || put_mount(copy, path, !S_ISDIR(found.st_mode)) ? errno : 0;
  umount2(temporary, MNT_DETACH), rmdir(temporary);
  close(copy), close(part);
  return errno = error;
}

/* Returns an error number, or 0. */
static int place(int fd, char *path, int flags, struct reader inner) {
  const char *subpath = flags & HAS_SUBPATH ? read_text(&inner) : 0;
  int kept[MAX_INNER], count = 0;
  for (struct reader from = inner; from.at < from.end && count < MAX_INNER; count++) {
    kept[count] = syscall(OPEN_TREE, AT_FDCWD, read_text(&from), CLONE_WITH_CHILDREN);
  }
  if (subpath ? put_subpath(fd, path, subpath) : put_mount(fd, path, flags & IS_FILE)) return errno;
  for (int i = 0; i < count; close(kept[i++])) {
    if (put_mount(kept[i], read_text(&inner), 0)) return errno;
  }
  struct stat found;
  char setting[64];
  if (fstat(fd, &found)) return 0;
  if (flags & IS_FILE && found.st_ino == NULL_INODE) mount("/dev/null", path, 0, MS_BIND, 0);
  /* By default the kernel would keep only two requests under way. */
  snprintf(setting, sizeof setting, "/sys/class/bdi/0:%u/read_ahead_kb", minor(found.st_dev));
  write_text(setting, "1200");
  return 0;
}

/* Reports whether the name is a part of any mount's path. Reading the table waits for no client. */
int leads_to_mount(const char *name) {
  char part[4 * strlen(name) + 2], *end = part, *line = 0;
  for (*end++ = '/', *end = 0; *name; name++) {
    end += sprintf(end, strchr(" \t\n\\", *name) ? "\\%03o" : "%c", *name);
  }
  int fd = openat(proc_fd, "self/mounts", O_RDONLY | O_CLOEXEC), found = 0;
  FILE *table = fd < 0 ? 0 : fdopen(fd, "r");
  if (!table) return close(fd), 1;
  for (size_t size = 0; !found && getline(&line, &size, table) > 0;) {
    for (char *at = line; !found && (at = strstr(at, part)); at++) found = !!strchr("/ ", at[end - part]);
  }
  free(line), fclose(table);
  return found;
}

/* The path, flags, any subpath, and then the inner paths that stay as they are, such as those of volumes.
 * Returns the helper's pid, or -1 with `errno`. */
int mount_folder(struct reader from, int device, int report, int notices, uint64_t *mount_device) {
  char *path = read_text(&from);
  int flags = read_u32(&from), fd = create_mount(device, flags);
  if (fd < 0) return -1;
  *mount_device = identify_file(fd, "").device;
  int pid = fork_helper(5, (int[]){notices, report, device, proc_fd, fd});
  if (pid) return close(fd), pid;
  uint32_t result[4] = {place(4, path, flags, from)};
  (void)!write(1, result, result[0] ? sizeof *result : sizeof result);
  /* Only after the report: this ends a mount without a place, and the agent then kills the helper. */
  close(4);
  if (!result[0]) pass_notices(0, 2, 3, path);
  _exit(0);
}
