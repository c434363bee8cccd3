/*
 * Creates the entries of an archive, which the daemon has parsed and whose names it has cleaned. As
 * in docker, an entry replaces whatever has its name, except that folders are merged.
 */
#include "copy-files.h"
#include <stdlib.h>
#include <sys/sysmacros.h>

/* Followed by the texts and then, for a regular file, by its content. A hard link has no type. */
struct header {
  uint32_t mode, uid, gid, major, minor, nanoseconds;
  int64_t seconds;
  uint32_t path_bytes, link_bytes, xattr_bytes, unused;
};

/* The texts: the path and the link's target, each with a zero byte, and the extended attributes,
 * each as a name with a zero byte, a length of 4 bytes and a value. */
struct entry {
  struct entry *next;
  struct header header;
  char path[];
};

static int root;
/* Whether what is replaced passes its owner on, and who owns the folders that are only implied. */
static struct { int is_kept; uid_t uid; gid_t gid; } owner;
/* Their modes and times are set last, the innermost first. */
static struct entry *folders;

static int open_folder(int from, const char *path, size_t length, int creates, int links);

/* Follows the guest's own links, but none by which the archive would lead out of its folder. */
static int open_link(int folder, const char *name, int links) {
  char target[PATH_MAX];
  struct stat found;
  if (fstatat(folder, name, &found, AT_SYMLINK_NOFOLLOW)) return -1;
  if (!S_ISLNK(found.st_mode)) return errno = ENOTDIR, -1;
  if (is_remembered(&found)) return errno = EXDEV, -1;
  if (links == MAX_FOLLOWED_LINKS) return errno = ELOOP, -1;
  ssize_t length = readlinkat(folder, name, target, sizeof target);
  return length < 0 ? -1 : open_folder(folder, target, length, 0, links + 1);
}

static int open_child(int folder, const char *name, int creates, int links) {
  int fd = openat(folder, name, O_PATH | O_DIRECTORY | O_NOFOLLOW);
  if (fd >= 0) return fd;
  if (errno == ENOTDIR) return open_link(folder, name, links);
  if (errno != ENOENT || !creates) return -1;
  if (!mkdirat(folder, name, 0755)) (void)!fchownat(folder, name, owner.uid, owner.gid, AT_SYMLINK_NOFOLLOW);
  else if (errno != EEXIST) return -1;
  return open_child(folder, name, 0, links);
}

/* Opens the folder at the first `length` bytes of the path. */
static int open_folder(int from, const char *path, size_t length, int creates, int links) {
  char parts[length + 1], *rest;
  memcpy(parts, path, length);
  parts[length] = 0;
  int folder = *parts == '/' ? open("/", O_PATH) : dup(from);
  for (char *name = strtok_r(parts, "/", &rest); name && folder >= 0; name = strtok_r(0, "/", &rest)) {
    int child = open_child(folder, name, creates, links), error = errno;
    close(folder);
    folder = child, errno = error;
  }
  return folder;
}

static const char *last_part(const char *path) {
  const char *slash = strrchr(path, '/');
  return slash ? slash + 1 : path;
}

/* Most entries have the folder of their predecessor. */
static struct { int fd; size_t length; char path[PATH_MAX]; } parent = {.fd = -1};

static void forget_parent(void) {
  if (parent.fd >= 0) close(parent.fd);
  parent.fd = -1;
}

static int open_parent(const char *path) {
  size_t length = last_part(path) - path;
  if (parent.fd >= 0 && length == parent.length && !memcmp(path, parent.path, length)) return 0;
  forget_parent();
  if (length > sizeof parent.path) return ENAMETOOLONG;
  memcpy(parent.path, path, parent.length = length);
  return (parent.fd = open_folder(root, path, length, 1, 0)) < 0 ? errno : 0;
}

/* Served folders have no extended attributes, and their hosts may refuse owners and modes. */
static int check(int result) {
  return result && errno != EPERM && errno != EOPNOTSUPP ? errno : 0;
}

/* For an open file, or else for a name in the working folder. */
static int set_xattrs(const struct entry *entry, int fd, const char *name) {
  const char *at = entry->path + entry->header.path_bytes + entry->header.link_bytes;
  for (const char *end = at + entry->header.xattr_bytes; at < end;) {
    const char *key = at, *value = key + strlen(key) + 5;
    uint32_t bytes;
    memcpy(&bytes, value - 4, 4);
    int error = check(fd < 0 ? lsetxattr(name, key, value, bytes, 0) : fsetxattr(fd, key, value, bytes, 0));
    if (error) return error;
    at = value + bytes;
  }
  return 0;
}

static struct timespec time_of(const struct entry *entry) {
  return (struct timespec){entry->header.seconds, entry->header.nanoseconds};
}

/* The owner comes first, because a change of the owner drops set-id bits and capabilities. */
static int set_attributes(const struct entry *entry, int fd) {
  int error = check(fchown(fd, entry->header.uid, entry->header.gid));
  if (!error) error = check(fchmod(fd, entry->header.mode & 07777));
  return error ? error : set_xattrs(entry, fd, 0);
}

static int add_file(const struct entry *entry, const char *name, int replaces_file) {
  struct replacement file = {.folder = dup(parent.fd), .content = -1, .target = -1};
  strcpy(file.name, name);
  int error = open_content(&file, 0600, replaces_file, 0);
  if (!error) error = receive_content(file.content);
  if (!error) error = set_attributes(entry, file.content);
  if (!error) error = finish_replacement(&file, time_of(entry));
  close_replacement(&file);
  return error;
}

static int add_folder(struct entry *entry, const char *name) {
  if (!mkdirat(parent.fd, name, (entry->header.mode & 0777) | 0700)) {
    (void)!fchownat(parent.fd, name, entry->header.uid, entry->header.gid, AT_SYMLINK_NOFOLLOW);
  } else {
    struct stat old;
    int fd = errno == EEXIST ? open_child(parent.fd, name, 0, 0) : -1;
    if (fd < 0 || fstat(fd, &old)) return errno;
    close(fd);
    if (owner.is_kept) entry->header.uid = old.st_uid, entry->header.gid = old.st_gid;
  }
  entry->next = folders;
  folders = entry;
  return 0;
}

static int finish_folder(const struct entry *entry) {
  int found = open_folder(root, entry->path, strlen(entry->path), 0, 0);
  int fd = found < 0 ? -1 : openat(found, ".", O_RDONLY | O_DIRECTORY);
  int error = fd < 0 ? errno : set_attributes(entry, fd);
  if (!error) futimens(fd, (struct timespec[]){{.tv_nsec = UTIME_OMIT}, time_of(entry)});
  close(found), close(fd);
  /* The archive may name the folders above a mount, in a read-only root. */
  return error == EROFS ? 0 : error;
}

static int make_hard_link(const char *target, const char *name) {
  int from = open_folder(root, target, last_part(target) - target, 0, 0);
  int error = from < 0 || linkat(from, last_part(target), parent.fd, name, 0) ? errno : 0;
  close(from);
  return error;
}

/* Creates a link, device or pipe. */
static int make_node(const struct entry *entry, const char *name) {
  const struct header *header = &entry->header;
  const char *target = entry->path + header->path_bytes;
  if (!(header->mode & S_IFMT)) return make_hard_link(target, name);
  int is_link = S_ISLNK(header->mode);
  if (fchdir(parent.fd)) return errno;
  if (is_link ? symlink(target, name) : mknod(name, header->mode, makedev(header->major, header->minor)))
    return errno;
  struct stat link;
  if (is_link && (*target == '/' || strstr(target, ".."))) {
    if (lstat(name, &link)) return errno;
    remember_inode(&link, "");
  }
  int error = check(lchown(name, header->uid, header->gid));
  if (!error && !is_link) error = check(chmod(name, header->mode & 07777));
  utimensat(AT_FDCWD, name, (struct timespec[]){time_of(entry), time_of(entry)}, AT_SYMLINK_NOFOLLOW);
  return error ? error : set_xattrs(entry, -1, name);
}

static int replace_with_node(const struct entry *entry, const char *name) {
  char temporary[TEMPORARY_BYTES];
  choose_temporary_name(temporary);
  int error = make_node(entry, temporary);
  if (!error && renameat(parent.fd, temporary, parent.fd, name)) error = errno;
  /* A rename also leaves the name if both names were those of one file. */
  unlinkat(parent.fd, temporary, 0);
  return error;
}

static int add_entry(struct entry *entry) {
  const char *name = last_part(entry->path);
  int error = strlen(name) > NAME_MAX ? ENAMETOOLONG : open_parent(entry->path);
  if (error) return error;
  if (S_ISDIR(entry->header.mode)) return add_folder(entry, name);
  struct stat old;
  int exists = !fstatat(parent.fd, name, &old, AT_SYMLINK_NOFOLLOW);
  if (exists && S_ISDIR(old.st_mode)) return EISDIR;
  if (exists && owner.is_kept) entry->header.uid = old.st_uid, entry->header.gid = old.st_gid;
  if (S_ISREG(entry->header.mode)) error = add_file(entry, name, exists && S_ISREG(old.st_mode));
  else error = exists ? replace_with_node(entry, name) : make_node(entry, name);
  /* The parent's path may have led through that link. */
  if (exists && S_ISLNK(old.st_mode)) forget_parent();
  return error;
}

void unpack(const char *folder, int keeps_owners, uid_t uid, gid_t gid) {
  owner.is_kept = keeps_owners, owner.uid = uid, owner.gid = gid;
  if ((root = open_folder(AT_FDCWD, folder, strlen(folder), 0, 0)) < 0) fail(errno, "");
  report_ready();
  int error = 0;
  const char *failed = "";
  for (struct header header; !error && read_input(&header, sizeof header);) {
    size_t bytes = (size_t)header.path_bytes + header.link_bytes + header.xattr_bytes;
    struct entry *entry = malloc(sizeof *entry + bytes);
    if (!entry) fail(ENOMEM, "");
    entry->header = header;
    if (!read_input(entry->path, bytes)) error = EPIPE;
    else if ((error = add_entry(entry))) failed = entry->path;
    else if (entry != folders) free(entry);
  }
  for (; folders; folders = folders->next) {
    int own = finish_folder(folders);
    if (own && !error) error = own, failed = folders->path;
  }
  if (error) fail(error, failed);
}
