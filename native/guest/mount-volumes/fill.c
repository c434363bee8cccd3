/*
 * Fills a volume. The copy is made below PARTIAL, flushed, and renamed to COMPLETE, from where its
 * entries move to the volume's root. So these two names tell the next mount what is left to do.
 * A failure ends the program, which closes the descriptors.
 */
#define _GNU_SOURCE
#include "fill.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/xattr.h>
#include <unistd.h>

#define PARTIAL ".templatecenter-fill-partial"
#define COMPLETE ".templatecenter-fill-complete"
enum { XATTR_BYTES = 65536 };

/* Beside the copy, PARTIAL has a link to each file with several names, under its inode number. */
static int partial;

static int open_folder(int parent, const char *name) {
  return openat(parent, name, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
}

/* Stops at the first result other than 0, and returns that result. */
static int visit_entries(int folder, int to, int visit(int folder, const char *name, int to)) {
  int fd = open_folder(folder, "."), result = 0;
  DIR *entries = fd < 0 ? 0 : fdopendir(fd);
  if (!entries) return -1;
  for (struct dirent *entry; !result && (errno = 0, entry = readdir(entries));) {
    const char *name = entry->d_name;
    if (strcmp(name, ".") && strcmp(name, "..")) result = visit(folder, name, to);
  }
  int error = errno;
  closedir(entries);
  errno = error;
  return result ? result : error ? -1 : 0;
}

static int is_content(int, const char *name, int) { return !!strcmp(name, "lost+found"); }

int is_empty(int folder) {
  int found = visit_entries(folder, -1, is_content);
  return found < 0 ? -1 : !found;
}

static int remove_entry(int folder, const char *name, int) {
  if (!unlinkat(folder, name, 0) || errno == ENOENT) return 0;
  int inner = errno == EISDIR ? open_folder(folder, name) : -1;
  return inner < 0 || visit_entries(inner, -1, remove_entry) || close(inner) ||
         unlinkat(folder, name, AT_REMOVEDIR);
}

int empty_folder(int folder) { return visit_entries(folder, -1, remove_entry); }

/* These calls have no form that takes a folder's descriptor. */
static int copy_xattrs(int from, const char *name, int to) {
  static char keys[XATTR_BYTES], value[XATTR_BYTES];
  ssize_t bytes = fchdir(from) ? -1 : llistxattr(name, keys, sizeof keys);
  for (ssize_t at = 0; at < bytes; at += strlen(keys + at) + 1) {
    ssize_t size = fchdir(from) ? -1 : lgetxattr(name, keys + at, value, sizeof value);
    int failed = size < 0 || fchdir(to) || lsetxattr(name, keys + at, value, size, 0);
    if (failed && errno != ENOTSUP) return -1;
  }
  return bytes < 0 && errno != ENOTSUP;
}

/* The owner comes first, because a change of the owner drops set-id bits and capabilities. */
static int copy_attributes(int from, const char *name, int to, const struct stat *found) {
  struct timespec times[2] = {found->st_atim, found->st_mtim};
  return fchownat(to, name, found->st_uid, found->st_gid, AT_SYMLINK_NOFOLLOW) ||
         (!S_ISLNK(found->st_mode) && fchmodat(to, name, found->st_mode & 07777, 0)) ||
         copy_xattrs(from, name, to) || utimensat(to, name, times, AT_SYMLINK_NOFOLLOW);
}

/* Keeps holes. */
static int copy_data(int input, int output, off_t size) {
  off_t at = 0;
  while (at < size && (at = lseek(input, at, SEEK_DATA)) >= 0) {
    off_t end = lseek(input, at, SEEK_HOLE);
    if (end < 0 || lseek(output, at, SEEK_SET) < 0) return -1;
    while (at < end) if (errno = EIO, sendfile(output, input, &at, end - at) <= 0) return -1;
  }
  return at < 0 && (errno != ENXIO || ftruncate(output, size));
}

static int copy_entry(int from, const char *name, int to);

static int copy_content(int from, const char *name, int to, const struct stat *found) {
  static char target[PATH_MAX];
  if (S_ISLNK(found->st_mode)) {
    ssize_t length = readlinkat(from, name, target, sizeof target - 1);
    return length < 0 || (target[length] = 0, symlinkat(target, to, name));
  }
  int is_folder = S_ISDIR(found->st_mode);
  if (!is_folder && !S_ISREG(found->st_mode)) return mknodat(to, name, found->st_mode, found->st_rdev);
  int input = openat(from, name, O_RDONLY | O_NOFOLLOW);
  if (input < 0 || (is_folder && mkdirat(to, name, 0700))) return -1;
  int output = is_folder ? open_folder(to, name) : openat(to, name, O_WRONLY | O_CREAT | O_EXCL, 0600);
  if (output < 0) return -1;
  int failed = is_folder ? visit_entries(input, output, copy_entry)
                         : copy_data(input, output, found->st_size);
  close(input), close(output);
  return failed;
}

static int copy_entry(int from, const char *name, int to) {
  struct stat found;
  char inode[24];
  if (fstatat(from, name, &found, AT_SYMLINK_NOFOLLOW)) return -1;
  int has_links = !S_ISDIR(found.st_mode) && found.st_nlink > 1;
  if (has_links) {
    snprintf(inode, sizeof inode, "%llu", (unsigned long long)found.st_ino);
    if (!linkat(partial, inode, to, name, 0)) return 0;
    if (errno != ENOENT) return -1;
  }
  return copy_content(from, name, to, &found) || copy_attributes(from, name, to, &found) ||
         (has_links && linkat(to, name, partial, inode, 0));
}

/* Replaces nothing: an earlier release may have used the volume since an interruption. */
static int move_entry(int from, const char *name, int to) {
  struct stat found;
  if (!fstatat(to, name, &found, AT_SYMLINK_NOFOLLOW)) return remove_entry(from, name, -1);
  return errno != ENOENT || renameat(from, name, to, name);
}

int recover_fill(int volume) {
  struct stat found;
  if (remove_entry(volume, PARTIAL, -1)) return -1;
  int copy = open_folder(volume, COMPLETE);
  if (copy < 0) return errno != ENOENT;
  return fstat(copy, &found) || visit_entries(copy, volume, move_entry) ||
         copy_attributes(copy, ".", volume, &found) || close(copy) ||
         unlinkat(volume, COMPLETE, AT_REMOVEDIR) || syncfs(volume);
}

int fill(int volume, int source) {
  struct stat found;
  if (fstat(source, &found)) return -1;
  if (is_empty(source) == 1) return copy_attributes(source, ".", volume, &found);
  if (mkdirat(volume, PARTIAL, 0700) || (partial = open_folder(volume, PARTIAL)) < 0) return -1;
  int copy = mkdirat(partial, "files", 0700) ? -1 : open_folder(partial, "files");
  if (copy < 0 || visit_entries(source, copy, copy_entry) ||
      copy_attributes(source, ".", copy, &found) || syncfs(volume) ||
      renameat(partial, "files", volume, COMPLETE)) {
    int error = errno;
    remove_entry(volume, PARTIAL, -1);
    syncfs(volume);
    return errno = error, -1;
  }
  close(copy), close(partial);
  return recover_fill(volume);
}
