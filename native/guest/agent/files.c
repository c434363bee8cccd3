/* Files and folders. What may take long runs in a process of its own. */
#define _GNU_SOURCE
#include "../replacement.h"
#include "container.h"
#include "files.h"
#include "helpers.h"
#include "link.h"
#include "payload.h"
#include "processes.h"
#include "protocol.h"
#include "root.h"
#include "size.h"
#include "streams.h"
#include "uploads.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/inotify.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/xattr.h>
#include <unistd.h>

/* Flags of OPEN. */
enum { FOR_WRITING = 1, AT_END = 2, ONLY_NEW = 4, WHOLE = 8 };

/* Refuses with EXDEV what could block the agent: a client's folder, and a copy into the target. The
 * host then runs copy-files. */
static void open_upload(uint32_t id, const char *path, int mode, int uid, int gid) {
  int is_elsewhere = leaves_root_disk(path);
  struct replacement *file = is_elsewhere ? 0 : malloc(sizeof *file);
  int error = is_elsewhere ? EXDEV : file ? begin_write(file, path, mode, uid, gid) : ENOMEM;
  if (!error && file->target >= 0) error = EXDEV;
  int input = error ? -1 : fcntl(file->content, F_DUPFD_CLOEXEC, 0);
  struct stream *one = input < 0 ? 0 : add_stream(id, WRITE_STREAM);
  if (one) {
    one->input = input;
    one->upload = file;
    send_frame(STARTED, id, 0, 0);
    return;
  }
  send_number(DONE, id, error ? error : errno);
  if (input >= 0) close(input);
  if (file) close_upload(file);
}

void open_file(uint32_t id, struct reader from) {
  uint32_t flags = read_u32(&from), mode = read_u32(&from);
  uint32_t uid = read_u32(&from), gid = read_u32(&from);
  uint64_t offset = read_u64(&from);
  char *path = read_text(&from);
  if (flags & WHOLE) {
    open_upload(id, path, mode, uid, gid);
    return;
  }
  int how = O_RDONLY;
  if (flags & FOR_WRITING) {
    how = O_WRONLY | O_CREAT | (flags & AT_END ? O_APPEND : O_TRUNC);
    if (flags & ONLY_NEW) how |= O_EXCL;
  }
  if (leaves_root_disk(path)) {
    open_in_helper(id, path, how, mode, uid, gid, offset);
    return;
  }
  struct stat found;
  int was_there = !stat(path, &found);
  int fd = open(path, how | O_NONBLOCK | O_CLOEXEC | O_NOCTTY, mode);
  if (fd < 0 || fstat(fd, &found)) {
    send_number(DONE, id, errno);
    if (fd >= 0) close(fd);
    return;
  }
  struct stream *one = S_ISDIR(found.st_mode) ? 0 :
    add_stream(id, flags & FOR_WRITING ? WRITE_STREAM : READ_STREAM);
  if (!one) {
    send_number(DONE, id, S_ISDIR(found.st_mode) ? EISDIR : ENOMEM);
    close(fd);
    return;
  }
  if (flags & FOR_WRITING) {
    one->input = fd;
    if (!was_there) (void)!fchown(fd, uid, gid);
  } else {
    one->output = fd;
    if (offset) lseek(fd, offset, SEEK_SET);
  }
  uint64_t facts[2] = {found.st_size, found.st_mtim.tv_sec};
  send_frame(STARTED, id, facts, sizeof facts);
}

/* Every watch adds a folder to the stream with this id. Its output is what inotify(7) describes. */
void watch(uint32_t id, struct reader from) {
  uint32_t what = IN_CREATE | IN_MODIFY | IN_DELETE | IN_MOVE | IN_ATTRIB | IN_ONLYDIR;
  struct stream *one = find_stream(id);
  if (!one && (one = add_stream(id, WATCH_STREAM))) {
    one->output = inotify_init1(IN_CLOEXEC | IN_NONBLOCK);
  }
  char *path = read_text(&from);
  int number = -1;
  if (leaves_root_disk(path)) errno = ENOTSUP;
  else if (one) number = inotify_add_watch(one->output, path, what);
  uint32_t result[2] = {number < 0 ? errno : 0, number};
  send_frame(WATCHED, id, result, sizeof result);
}

/* ---- operations, each in a process whose exit code is the error number -------------------------- */

static uint8_t *put(uint8_t *to, const void *from, size_t bytes) {
  memcpy(to, from, bytes);
  return to + bytes;
}

static void write_all(const uint8_t *bytes, size_t count) {
  for (ssize_t done; count > 0; bytes += done, count -= done) {
    done = write(1, bytes, count);
    if (done <= 0) _exit(EPIPE);
  }
}

static const char ATTRIBUTES[] = "user.";

/* Appends the file's attributes by name and value, each ended by a zero byte. */
static uint8_t *put_attributes(uint8_t *to, uint8_t *end, int fd) {
  char names[8192], value[4096];
  ssize_t bytes = fd < 0 ? 0 : flistxattr(fd, names, sizeof names);
  for (ssize_t at = 0; at < bytes; at += strlen(names + at) + 1) {
    size_t length = strlen(names + at) + 1;
    if (strncmp(names + at, ATTRIBUTES, sizeof ATTRIBUTES - 1)) continue;
    ssize_t size = fgetxattr(fd, names + at, value, sizeof value - 1);
    if (size < 0 || end - to < (ssize_t)(length + size + 1)) continue;
    value[size] = 0;
    to = put(put(to, names + at, length), value, strlen(value) + 1);
  }
  return to;
}

/* Writes bytes of the entry, mode, uid, gid, the link's target's mode, size, seconds, nanoseconds,
 * then name, target and attributes. */
static int write_entry(int folder, const char *name, const char *shown) {
  static uint8_t entry[65536];
  char target[4096] = "";
  struct stat found, behind = {0};
  if (fstatat(folder, name, &found, AT_SYMLINK_NOFOLLOW)) return errno;
  if (S_ISLNK(found.st_mode)) {
    ssize_t length = readlinkat(folder, name, target, sizeof target - 1);
    target[length < 0 ? 0 : length] = 0;
    fstatat(folder, name, &behind, 0);
  }
  uint32_t numbers[5] = {0, found.st_mode, found.st_uid, found.st_gid, behind.st_mode};
  uint64_t sizes[3] = {found.st_size, found.st_mtim.tv_sec, found.st_mtim.tv_nsec};
  uint8_t *end = put(put(entry, numbers, sizeof numbers), sizes, sizeof sizes);
  end = put(put(end, shown, strlen(shown) + 1), target, strlen(target) + 1);
  int is_plain = S_ISREG(found.st_mode);
  int fd = is_plain ? openat(folder, name, O_RDONLY | O_NONBLOCK | O_CLOEXEC) : -1;
  end = put_attributes(end, entry + sizeof entry, fd);
  if (fd >= 0) close(fd);
  uint32_t bytes = end - entry;
  put(entry, &bytes, 4);
  write_all(entry, bytes);
  return 0;
}

static int list(int parent, const char *name, const char *prefix, uint32_t depth) {
  int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_CLOEXEC | (*prefix ? O_NOFOLLOW : 0));
  DIR *folder = fd < 0 ? 0 : fdopendir(fd);
  if (!folder) return errno;
  for (struct dirent *one; (one = readdir(folder));) {
    if (!strcmp(one->d_name, ".") || !strcmp(one->d_name, "..")) continue;
    char shown[16384];
    int length = snprintf(shown, sizeof shown, "%s%s", prefix, one->d_name);
    /* It may have gone since it was read. */
    if (length >= (int)sizeof shown - 1 || write_entry(fd, one->d_name, shown)) continue;
    if (depth < 2) continue;
    shown[length] = '/';
    shown[length + 1] = 0;
    list(fd, one->d_name, shown, depth - 1);
  }
  closedir(folder);
  return 0;
}

static int remove_all(int parent, const char *name) {
  if (!unlinkat(parent, name, 0) || errno == ENOENT) return 0;
  if (errno != EISDIR && errno != EPERM) return errno;
  int fd = openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
  DIR *folder = fd < 0 ? 0 : fdopendir(fd);
  if (!folder) return errno;
  int error = 0;
  for (struct dirent *one; !error && (one = readdir(folder));) {
    if (strcmp(one->d_name, ".") && strcmp(one->d_name, "..")) error = remove_all(fd, one->d_name);
  }
  closedir(folder);
  return error || !unlinkat(parent, name, AT_REMOVEDIR) ? error : errno;
}

/* Creates a folder with its parents. EEXIST when there is nothing to do. */
static int make_folders(char *path, uint32_t mode, uint32_t uid, uint32_t gid) {
  if (!*path) return ENOENT;
  int is_new = 0;
  for (char *end = path + 1;; end++) {
    if (*end && *end != '/') continue;
    char kept = *end;
    *end = 0;
    struct stat found;
    is_new = !mkdir(path, mode);
    int error = is_new ? 0 : errno;
    if (is_new) (void)!lchown(path, uid, gid);
    else if (error == EEXIST && !stat(path, &found)) error = S_ISDIR(found.st_mode) ? 0 : ENOTDIR;
    *end = kept;
    if (error) return error;
    if (!kept) return is_new ? 0 : EEXIST;
  }
}

/* Replaces all attributes that begin with the prefix. */
static int set_attributes(const char *path, const char *prefix, struct reader from) {
  char names[8192];
  ssize_t bytes = listxattr(path, names, sizeof names);
  for (ssize_t at = 0; at < bytes; at += strlen(names + at) + 1) {
    if (!strncmp(names + at, prefix, strlen(prefix))) removexattr(path, names + at);
  }
  for (uint32_t left = read_u32(&from); left > 0 && from.at < from.end; left--) {
    char *name = read_text(&from), *value = read_text(&from);
    if (setxattr(path, name, value, strlen(value), 0)) return errno;
  }
  return 0;
}

static int tell_space(const char *path) {
  struct statvfs found;
  if (statvfs(path, &found)) return errno;
  uint64_t unit = found.f_frsize;
  uint64_t bytes[3] = {found.f_blocks * unit, found.f_bfree * unit, found.f_bavail * unit};
  write_all((uint8_t *)bytes, sizeof bytes);
  return 0;
}

static int work(uint32_t what, struct reader from) {
  uint32_t number = read_u32(&from), uid = read_u32(&from), gid = read_u32(&from);
  char *path = read_text(&from);
  switch (what) {
  case 'd': return tell_space(path);
  case 'e': return write_entry(AT_FDCWD, path, path);
  case 'l': return list(AT_FDCWD, path, "", number);
  case 'f': return make_folders(path, number, uid, gid);
  case 'm': return rename(path, read_text(&from)) ? errno : 0;
  case 'r': return remove_all(AT_FDCWD, path);
  case 'a': { char *prefix = read_text(&from); return set_attributes(path, prefix, from); }
  case 'c': return chmod(path, number) ? errno : 0;
  case 'o': return lchown(path, uid, gid) ? errno : 0;
  case 'g': return limit_container(from);
  case 's': sync(); return 0;
  case 't': return try_root();
  case 'z': return set_size(from);
  default: return ENOSYS;
  }
}

void file_work(uint32_t id, struct reader from) {
  uint32_t what = read_u32(&from);
  int both[2];
  if (pipe2(both, O_CLOEXEC)) {
    send_number(DONE, id, errno);
    return;
  }
  int pid = fork();
  if (pid == 0) {
    signal(SIGPIPE, SIG_IGN);
    dup2(both[1], 1);
    _exit(work(what, from));
  }
  close(both[1]);
  if (pid < 0) {
    send_number(DONE, id, errno);
    close(both[0]);
  } else add_work(id, pid, both[0]);
}
