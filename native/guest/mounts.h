/* What the agent and mount-volumes both need for mounting. */
#include <errno.h>
#include <fcntl.h>
#include <libgen.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

/* The mount calls of Linux 5.2 and 5.12 and their flags, which musl does not name. */
enum { OPEN_TREE = 428, MOVE_MOUNT, FSOPEN, FSCONFIG, FSMOUNT, SET_MOUNT_ATTRIBUTES = 442 };
enum { SET_FLAG, SET_TEXT, CREATE = 6, CLOSE_ON_EXEC = 1, CLONE_ALONE = 1 };
enum { READ_ONLY_MOUNT = 1, NO_SUID_DEV_ATIME = 0x16, FUSE_MAGIC = 0x65735546, MAX_LINKS = 40 };

static inline int make_entry(int folder, const char *name, int is_file) {
  if (!is_file) return mkdirat(folder, name, 0755);
  int fd = openat(folder, name, O_WRONLY | O_CREAT | O_EXCL, 0644);
  return fd < 0 ? -1 : close(fd);
}

/* Creates the entry through a writable copy of its mount, which no other process can reach. */
static inline int make_in_read_only(const char *parent, const char *name, int is_file) {
  struct statfs system;
  uint64_t attributes[4] = {0, READ_ONLY_MOUNT};
  /* The files of a served folder are not this guest's own. */
  if (statfs(parent, &system) || system.f_type == FUSE_MAGIC) return errno = EROFS, -1;
  int copy = syscall(OPEN_TREE, AT_FDCWD, parent, CLONE_ALONE);
  if (copy < 0) return errno = EROFS, -1;
  syscall(SET_MOUNT_ATTRIBUTES, copy, "", AT_EMPTY_PATH, attributes, sizeof attributes);
  int result = make_entry(copy, name, is_file);
  close(copy);
  return result;
}

/* Creates an absolute path with its parents, also on a read-only root and behind a dangling link.
 * Returns 0 if the path exists afterwards, or -1 with `errno`. */
static inline int make_path(const char *path, int is_file, int uid, int gid, int links_left) {
  struct stat found;
  if (!stat(path, &found)) return 0;
  if (errno != ENOENT || *path != '/') return -1;
  char for_parent[strlen(path) + 1], for_name[sizeof for_parent];
  char *parent = dirname(strcpy(for_parent, path)), *name = basename(strcpy(for_name, path));
  if (make_path(parent, 0, uid, gid, links_left)) return -1;
  if (!lstat(path, &found) && S_ISLNK(found.st_mode)) {
    char joined[sizeof for_parent + PATH_MAX + 1], *target = joined + sprintf(joined, "%s/", parent);
    ssize_t length = links_left ? readlink(path, target, PATH_MAX) : (errno = ELOOP, -1);
    if (length < 0) return -1;
    target[length] = 0;
    return make_path(*target == '/' ? target : joined, is_file, uid, gid, links_left - 1);
  }
  if (make_entry(AT_FDCWD, path, is_file) && (errno != EROFS || make_in_read_only(parent, name, is_file))) {
    return errno == EEXIST ? 0 : -1;
  }
  if (uid || gid) (void)!chown(path, uid, gid);
  return 0;
}

static inline int make_mount_point(const char *path, int uid, int gid, int links_left) {
  return make_path(path, 0, uid, gid, links_left);
}
