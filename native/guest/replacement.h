/*
 * The rule for every upload, shared by the agent and copy-files: a file is replaced only when its
 * new content is whole. The content goes to a file without a name, which is then renamed over the
 * target. If the target must keep its inode, the whole content is copied into the target instead.
 * Functions return an error number, or 0.
 */
#ifndef REPLACEMENT_H
#define REPLACEMENT_H

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/xattr.h>
#include <unistd.h>

/* The daemon's watches hide names with this prefix (guest-watch.ts). */
#define TEMPORARY_PREFIX ".templatecenter-upload-"
enum { TEMPORARY_BYTES = sizeof TEMPORARY_PREFIX + 16, XATTR_BYTES = 65536 };
enum { MAX_FOLLOWED_LINKS = 40, KEEP_MODE = -1 };

struct replacement {
  int folder;                      /* of the target, or -1 if `content` is the target itself */
  int content;
  int target;                      /* open if the content is to be copied into it, or -1 */
  char name[NAME_MAX + 1];
  char temporary[TEMPORARY_BYTES]; /* the content's name, while it has one */
};

/* Files of /proc, /sys and the like cannot be created, and have no true size. */
static inline int is_kernel_file(const char *path) {
  /* proc, sysfs, cgroup, cgroup2, debugfs, tracefs, securityfs, configfs, binfmt_misc, bpf, fusectl
   * and mqueue, from statfs(2). */
  static const uint32_t TYPES[] = {0x9fa0,     0x62656572, 0x27e0eb,   0x63677270, 0x64626720, 0x74726163,
                                   0x73636673, 0x62656570, 0x42494e4d, 0xcafe4a11, 0x65735543, 0x19800202};
  struct statfs found;
  if (statfs(path, &found)) return 0;
  for (size_t i = 0; i < sizeof TYPES / sizeof *TYPES; i++) if ((uint32_t)found.f_type == TYPES[i]) return 1;
  return 0;
}

static inline int is_mount_point(int folder, const char *name) {
  enum { OPENAT2 = 437, NO_OTHER_MOUNTS = 1 };
  uint64_t how[3] = {O_PATH | O_NOFOLLOW | O_CLOEXEC, 0, NO_OTHER_MOUNTS};
  int fd = syscall(OPENAT2, folder, name, how, sizeof how);
  return fd < 0 ? errno == EXDEV : (close(fd), 0);
}

static inline void choose_temporary_name(char *name) {
  unsigned long long number = 0;
  (void)!getrandom(&number, sizeof number, 0);
  snprintf(name, TEMPORARY_BYTES, TEMPORARY_PREFIX "%016llx", number);
}

static inline int is_refusal(int error) {
  return error == EACCES || error == EPERM || error == EROFS || error == EBUSY;
}

/* A file without a name leaves nothing behind in a crash. Only root can give it a name. */
static inline int open_beside(struct replacement *file, int mode) {
  errno = EOPNOTSUPP;
  if (!geteuid()) file->content = openat(file->folder, ".", O_TMPFILE | O_RDWR | O_CLOEXEC, mode);
  if (file->content >= 0) return 0;
  if (errno != EOPNOTSUPP) return errno;
  choose_temporary_name(file->temporary);
  file->content = openat(file->folder, file->temporary, O_CREAT | O_EXCL | O_RDWR | O_CLOEXEC, mode);
  if (file->content >= 0) return 0;
  *file->temporary = 0;
  return errno;
}

static inline int open_target(struct replacement *file) {
  file->target = openat(file->folder, file->name, O_WRONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
  return file->target < 0 ? errno : 0;
}

/* Opens `content` for the file that `folder` and `name` denote.
 * is_file: the target is an existing regular file. keeps_inode: its other names must change too. */
static inline int open_content(struct replacement *file, int mode, int is_file, int keeps_inode) {
  int error = open_beside(file, mode);
  if (!is_file || (error && !is_refusal(error))) return error;
  if (!error && !keeps_inode && !is_mount_point(file->folder, file->name)) return 0;
  if ((error = open_target(file))) return error;
  /* The folder is read-only. If the root is as well, /dev remains, which is in memory. */
  if (file->content < 0) file->content = open("/", O_TMPFILE | O_RDWR | O_CLOEXEC, mode);
  if (file->content < 0) file->content = open("/dev", O_TMPFILE | O_RDWR | O_CLOEXEC, mode);
  return file->content < 0 ? errno : 0;
}

/* Sets `folder` and `name` to the end of the path's symbolic links, where no file need exist. */
static inline int follow_links(struct replacement *file, const char *given) {
  char path[PATH_MAX];
  if (snprintf(path, sizeof path, "%s", given) >= (int)sizeof path) return ENAMETOOLONG;
  for (int links = 0; links <= MAX_FOLLOWED_LINKS; links++) {
    char *slash = strrchr(path, '/'), *name = slash ? slash + 1 : path;
    if (!*name) return EISDIR;
    if (strlen(name) > NAME_MAX) return ENAMETOOLONG;
    strcpy(file->name, name);
    /* The kernel protects a user's link in /tmp only where it is the last part of a path. */
    strcpy(name, ".");
    int from = file->folder;
    file->folder = openat(from < 0 ? AT_FDCWD : from, path, O_PATH | O_DIRECTORY | O_CLOEXEC);
    int error = file->folder < 0 ? errno : 0;
    if (from >= 0) close(from);
    if (error) return error;
    ssize_t length = readlinkat(file->folder, file->name, path, sizeof path - 1);
    if (length < 0) return errno == EINVAL || errno == ENOENT ? 0 : errno;
    path[length] = 0;
  }
  return ELOOP;
}

/* Leaves out capabilities, which Linux also takes from a program that is overwritten. */
static inline int inherit_xattrs(const struct replacement *file) {
  static char keys[XATTR_BYTES], value[XATTR_BYTES];
  int old = openat(file->folder, file->name, O_RDONLY | O_NONBLOCK | O_CLOEXEC), error = 0;
  if (old < 0) return 0;
  /* The folder's default may have given the new file an ACL. */
  fremovexattr(file->content, "system.posix_acl_access");
  ssize_t bytes = flistxattr(old, keys, sizeof keys);
  for (ssize_t at = 0; !error && at < bytes; at += strlen(keys + at) + 1) {
    if (!strcmp(keys + at, "security.capability")) continue;
    ssize_t size = fgetxattr(old, keys + at, value, sizeof value);
    if (size >= 0 && fsetxattr(file->content, keys + at, value, size, 0)) error = errno;
  }
  close(old);
  return error;
}

/*
 * Begins a write that has the result of an ordinary open and write: links are followed, and an
 * existing file keeps its owner, mode, extended attributes and other names. `uid` and `gid` own a
 * new file. Devices, pipes and the kernel's files get the content directly, and keep their modes.
 * The caller ends with `close_replacement`, also after an error.
 */
static inline int begin_write(struct replacement *file, const char *path, int mode, int uid, int gid) {
  *file = (struct replacement){.folder = -1, .content = -1, .target = -1};
  struct stat old;
  int exists = !stat(path, &old);
  if (!exists && errno != ENOENT) return errno;
  if (exists && (!S_ISREG(old.st_mode) || is_kernel_file(path))) {
    file->content = open(path, O_WRONLY | O_TRUNC | O_NONBLOCK | O_NOCTTY | O_CLOEXEC);
    return file->content < 0 ? errno : 0;
  }
  int error = follow_links(file, path);
  if (error) return error;
  int is_default = !exists && mode == KEEP_MODE;
  error = open_content(file, is_default ? 0644 : 0600, exists, exists && old.st_nlink > 1);
  if (error) return error;
  if (!exists) (void)!fchown(file->content, uid, gid);
  else if (file->target < 0) {
    error = fchown(file->content, old.st_uid, old.st_gid) ? errno : inherit_xattrs(file);
    /* Where the new file cannot have them, only the old inode keeps the owner and the attributes. */
    if (error && (error == ENOSPC || (error = open_target(file)))) return error;
  }
  if (is_default) return 0;
  if (mode == KEEP_MODE) mode = old.st_mode & 07777;
  return fchmod(file->content, mode) && errno != EPERM ? errno : 0;
}

static inline int copy_range(const struct replacement *file, off_t from, off_t to) {
  static char part[65536];
  while (from < to) {
    size_t most = to - from < (off_t)sizeof part ? (size_t)(to - from) : sizeof part;
    ssize_t count = pread(file->content, part, most, from);
    if (count > 0) count = pwrite(file->target, part, count, from);
    if (count <= 0) return count ? errno : EIO;
    from += count;
  }
  return 0;
}

/* Takes all space before it changes an old byte, so that a full disk leaves the file as it was. */
static inline int copy_into_target(const struct replacement *file) {
  struct stat new, old;
  if (fstat(file->content, &new) || fstat(file->target, &old)) return errno;
  off_t shared = old.st_size < new.st_size ? old.st_size : new.st_size;
  /* The old file may have holes. */
  if (shared && fallocate(file->target, 0, 0, shared) && errno == ENOSPC) return ENOSPC;
  /* Before the content, which may be a secret. */
  int changes_mode = (new.st_mode ^ old.st_mode) & 07777;
  if (changes_mode) fchmod(file->target, new.st_mode & 07777);
  int error = copy_range(file, shared, new.st_size);
  if (error) {
    (void)!ftruncate(file->target, old.st_size);
    if (changes_mode) fchmod(file->target, old.st_mode & 07777);
    return error;
  }
  if ((error = copy_range(file, 0, shared))) return error;
  return ftruncate(file->target, new.st_size) || close(dup(file->target)) ? errno : 0;
}

static inline int rename_over_target(struct replacement *file) {
  if (!*file->temporary) {
    if (!linkat(file->content, "", file->folder, file->name, AT_EMPTY_PATH)) return 0;
    if (errno != EEXIST) return errno;
    choose_temporary_name(file->temporary);
    if (linkat(file->content, "", file->folder, file->temporary, AT_EMPTY_PATH)) return errno;
  }
  if (renameat(file->folder, file->temporary, file->folder, file->name)) return errno;
  *file->temporary = 0;
  return 0;
}

/* Gives the target the content, which must be whole, and that time of modification. */
static inline int finish_replacement(struct replacement *file, struct timespec modified) {
  /* Some file systems report a full disk only at a close. */
  if (close(dup(file->content))) return errno;
  if (file->folder < 0) return 0;
  int error = file->target < 0 ? rename_over_target(file) : copy_into_target(file);
  /* The host of a served folder may refuse a rename that the guest would allow. */
  if (file->target < 0 && is_refusal(error) && !open_target(file)) error = copy_into_target(file);
  if (error) return error;
  /* Through the name, so that the folder's watchers learn of a write and of its end. */
  struct timespec times[2] = {{.tv_nsec = UTIME_OMIT}, modified};
  if (file->target < 0) open_target(file);
  futimens(file->target < 0 ? file->content : file->target, times);
  return 0;
}

/* Without `finish_replacement`, the target stays as it was. */
static inline void close_replacement(struct replacement *file) {
  if (file->content >= 0) close(file->content);
  if (file->target >= 0) close(file->target);
  if (*file->temporary) unlinkat(file->folder, file->temporary, 0);
  if (file->folder >= 0) close(file->folder);
}

#endif
