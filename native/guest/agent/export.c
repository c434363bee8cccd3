/* Serves a volume to the FUSE mount of another sandbox, which is not trusted. A node's number is the
 * file's handle in ext4, so whichever guest has the volume next can continue. Nothing is cached. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "descriptors.h"
#include "environment.h"
#include "export.h"
#include "helpers.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include "session.h"
#include "streams.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ROOT_NODE = 1, EXT4_ROOT = 2, MAX_OPEN = 65536, ENTRY_BYTES = 128, DIRENT_BYTES = 24 };
enum { SET_MODE = 1, SET_UID = 2, SET_GID = 4, SET_SIZE = 8, SET_ATIME = 16, SET_MTIME = 32 };
enum { MOUNT_COUNT_AT = 1024 + 0x34, STOP_MS = 20000 };
enum { NO_REPLACE = 1, EXCHANGE = 2 };
enum action { SERVE, RESTORE_SESSIONS, STOP_SESSIONS };

struct handle { uint32_t bytes; int type; uint64_t node; };

int volume, mount_count = -1;
static int volume_mount;
/* By descriptor. An open file only keeps the content of a deleted file. */
static uint64_t open_handles[MAX_OPEN];
static int open_end;
/* The agent's end and the sessions' end of the connection STOP. */
static int stop[2] = {-1, -1}, has_stopped;

static void put32(uint32_t number) { out = mempcpy(out, &number, 4); }
static void put64(uint64_t number) { out = mempcpy(out, &number, 8); }

int open_node(uint64_t node, int how) {
  struct handle handle = {8, 1, node == ROOT_NODE ? EXT4_ROOT : node};
  return syscall(SYS_open_by_handle_at, volume, &handle, how);
}

/* Opens no device or pipe, which would be one of this guest. */
static int open_content(int fd, int how) {
  struct stat found;
  if (fstat(fd, &found)) return -1;
  if (!S_ISREG(found.st_mode) && !S_ISDIR(found.st_mode)) return errno = EPERM, -1;
  return open_node(request.node, how);
}

/* Every call refuses a blank name. */
static char *read_name(struct reader *from) {
  char *name = read_text(from);
  return strchr(name, '/') || !strcmp(name, "..") || !strcmp(name, ".") ? "" : name;
}

static int put_attributes(int fd, const char *name) {
  struct stat is;
  if (fstatat(fd, name, &is, AT_EMPTY_PATH | AT_SYMLINK_NOFOLLOW)) return -1;
  put64(is.st_ino), put64(is.st_size), put64(is.st_blocks);
  put64(is.st_atime), put64(is.st_mtime), put64(is.st_ctime);
  put32(is.st_atim.tv_nsec), put32(is.st_mtim.tv_nsec), put32(is.st_ctim.tv_nsec);
  put32(is.st_mode), put32(is.st_nlink), put32(is.st_uid), put32(is.st_gid);
  put32(0), put32(is.st_blksize), put32(0);
  return 0;
}

/* Unlike a blank name from a request, this name stands for the descriptor's own file. */
static char SELF[1];

static int put_entry(int folder, const char *name) {
  struct handle handle = {.bytes = 8};
  int mount_id;
  if (syscall(SYS_name_to_handle_at, folder, name, &handle, &mount_id, name == SELF ? AT_EMPTY_PATH : 0)) return -1;
  if (mount_id != volume_mount) return errno = EXDEV, -1;
  put64(handle.node), put64(0), put64(0), put64(0), put64(0);
  return put_attributes(folder, name);
}

static int look_up(int folder, int *other, const char *name) {
  uint8_t *start = out;
  uint64_t known = request.uid | (uint64_t)request.gid << 32;
  int error = put_entry(folder, name) ? errno : 0;
  if (!(request.extensions & KNOWS_NODE) || (error ? error != ENOENT : !memcmp(start, &known, 8))) return errno = error;
  struct stat found;
  char link[32];
  if ((*other = open_node(known, O_PATH | O_DIRECTORY)) < 0 || fstat(*other, &found) || !found.st_nlink) return errno = error;
  snprintf(link, sizeof link, "self/fd/%d", *other);
  ssize_t length = readlinkat(PROC, link, (char *)start + ENTRY_BYTES, PATH_MAX);
  if (length <= 0) return errno = error;
  /* Node 0 says that the name is missing. */
  if (error) memset(start, 0, ENTRY_BYTES);
  out = start + ENTRY_BYTES + length;
  return 0;
}

static int put_new_entry(int folder, const char *name) {
  struct stat parent;
  if (fstat(folder, &parent)) return -1;
  uint32_t gid = parent.st_mode & S_ISGID ? parent.st_gid : request.gid;
  return fchownat(folder, name, request.uid, gid, AT_SYMLINK_NOFOLLOW) || put_entry(folder, name);
}

/* Through /proc, because pipes and sockets are not opened. */
static int set_mode(int fd, uint32_t mode) {
  struct stat found;
  char path[32];
  if (fstat(fd, &found)) return -1;
  if (S_ISLNK(found.st_mode) || S_ISCHR(found.st_mode) || S_ISBLK(found.st_mode)) return errno = EPERM;
  snprintf(path, sizeof path, "self/fd/%d", fd);
  return fchmodat(PROC, path, mode & 07777, 0);
}

static void close_handle(uint64_t handle) {
  for (int fd = 0; handle && fd < open_end; fd++) {
    if (open_handles[fd] == handle) open_handles[fd] = 0, close(fd);
  }
}

static int has_open_files(void) {
  for (int fd = 0; fd < open_end; fd++) if (open_handles[fd]) return 1;
  return 0;
}

static int check_open(int place) {
  struct stat wanted, found;
  if (fstat(place, &wanted)) return -1;
  for (int fd = 0; fd < open_end; fd++) {
    if (open_handles[fd] && !fstat(fd, &found) && found.st_ino == wanted.st_ino) return 0;
  }
  return errno = EBADF;
}

/* The handle is the request's id, which no other server of the mount has used for another file. */
static int put_open(uint64_t node, uint32_t how) {
  if (request.is_repeated) close_handle(request.unique);
  int fd = open_node(node, O_PATH);
  if (fd < 0) return -1;
  if (fd >= MAX_OPEN) return close(fd), errno = ENFILE;
  if (fd >= open_end) open_end = fd + 1;
  open_handles[fd] = request.unique;
  /* The cache would split an append at a page's end, and another guest's append could come between. */
  int is_uncached = how & O_RDWR ? reserve_mapping(fd, node, request.unique) : how & O_WRONLY && how & O_APPEND;
  return put64(request.unique), put64(is_uncached ? OPEN_UNCACHED : 0), 0;
}

static int set_attributes(int fd, int *other, struct reader from) {
  uint64_t wide[7];
  uint32_t narrow[7];
  for (int i = 0; i < 7; i++) wide[i] = read_u64(&from);
  for (int i = 0; i < 7; i++) narrow[i] = read_u32(&from);
  uint32_t what = wide[0], uid = what & SET_UID ? narrow[5] : ~0U, gid = what & SET_GID ? narrow[6] : ~0U;
  struct timespec times[2] = {{wide[4], what & SET_ATIME ? narrow[0] : UTIME_OMIT},
                              {wide[5], what & SET_MTIME ? narrow[1] : UTIME_OMIT}};
  if (what & (SET_UID | SET_GID) && fchownat(fd, "", uid, gid, AT_EMPTY_PATH)) return -1;
  if (what & SET_MODE && set_mode(fd, narrow[3])) return -1;
  if (what & SET_SIZE && ((*other = open_content(fd, O_WRONLY)) < 0 || ftruncate(*other, wide[2]))) return -1;
  return utimensat(fd, "", times, AT_EMPTY_PATH);
}

/* Leaves the attributes out, which the kernel would ask for again anyway. */
static int put_listing(int fd, uint64_t offset, size_t most) {
  static union { struct dirent first; char bytes[4096]; } found;
  uint8_t *end = out + most;
  long bytes = lseek(fd, offset, SEEK_SET) < 0 ? -1 : syscall(SYS_getdents64, fd, &found, sizeof found);
  for (long at = 0; at < bytes;) {
    struct dirent *one = (struct dirent *)(found.bytes + at);
    size_t length = strlen(one->d_name), size = (ENTRY_BYTES + DIRENT_BYTES + length + 7) & ~7;
    if (out + size > end) break;
    uint8_t *start = memset(out, 0, size);
    out += ENTRY_BYTES;
    put64(one->d_ino), put64(one->d_off), put32(length), put32(one->d_type);
    memcpy(out, one->d_name, length);
    out = start + size;
    at += one->d_reclen;
  }
  return bytes < 0;
}

/* Served guests drop cached pages when a file's time changes, but the clock advances only in ticks. */
static ssize_t write_visibly(int fd, struct reader data) {
  struct stat before, after;
  ssize_t done = fstat(fd, &before) ? -1 : write(fd, data.at, data.end - data.at);
  if (done > 0 && !fstat(fd, &after) && after.st_mtime == before.st_mtime && after.st_mtim.tv_nsec <= before.st_mtim.tv_nsec) {
    futimens(fd, (struct timespec[]){{0, UTIME_OMIT}, {before.st_mtime, before.st_mtim.tv_nsec + 1}});
  }
  return done;
}

static int transfer(int fd, int *other, struct reader from) {
  read_u64(&from);
  uint64_t offset = read_u64(&from);
  uint32_t bytes = read_u32(&from), is_of_cache = read_u32(&from) & WRITE_FROM_MAPPING;
  read_u64(&from);
  int appends = read_u64(&from) & O_APPEND && !is_of_cache, writes = request.opcode == FUSE_WRITE;
  if (bytes > FUSE_DATA_BYTES) bytes = FUSE_DATA_BYTES;
  if ((*other = open_content(fd, !writes ? O_RDONLY : O_WRONLY | (appends ? O_APPEND : 0))) < 0) return -1;
  if (request.opcode == FUSE_READDIRPLUS) return put_listing(*other, offset, bytes);
  if (lseek(*other, offset, SEEK_SET) < 0) return -1;
  ssize_t done = writes ? write_visibly(*other, from) : read(*other, out, bytes);
  if (done < 0) return -1;
  if (writes) put64(done);
  else out += done;
  return 0;
}

static int allocate(int fd, int *other, struct reader from) {
  read_u64(&from);
  uint64_t offset = read_u64(&from), length = read_u64(&from);
  return (*other = open_content(fd, O_WRONLY)) < 0 || fallocate(*other, read_u32(&from), offset, length);
}

static int change(int fd, int *other, struct reader from) {
  uint64_t number;
  char *name;
  switch (request.opcode) {
  case FUSE_SETATTR: return set_attributes(fd, other, from) || (put64(0), put64(0), put_attributes(fd, ""));
  case FUSE_WRITE: return transfer(fd, other, from);
  case FUSE_UNLINK: return unlinkat(fd, read_name(&from), 0);
  case FUSE_RMDIR: return unlinkat(fd, read_name(&from), AT_REMOVEDIR);
  case FUSE_SYMLINK:
    name = read_name(&from);
    return symlinkat(read_text(&from), fd, name) || put_new_entry(fd, name);
  case FUSE_MKDIR:
    number = read_u64(&from), name = read_name(&from);
    return mkdirat(fd, name, number & 07777) || put_new_entry(fd, name);
  case FUSE_MKNOD:
    number = read_u64(&from), read_u64(&from), name = read_name(&from);
    if (!S_ISFIFO(number) && !S_ISSOCK(number) && !S_ISREG(number)) return errno = EPERM;
    return mknodat(fd, name, number & (S_IFMT | 07777), 0) || put_new_entry(fd, name);
  case FUSE_CREATE:
    number = read_u64(&from), read_u64(&from), name = read_name(&from);
    if (mknodat(fd, name, S_IFREG | (number >> 32 & 07777), 0)) {
      /* Another sandbox was faster. This error makes the kernel look the name up again. */
      return errno = errno == EEXIST && !(number & O_EXCL) ? ESTALE : errno;
    }
    return put_new_entry(fd, name);
  case FUSE_FALLOCATE: return allocate(fd, other, from);
  case FUSE_RENAME2:
    if ((*other = open_node(read_u64(&from), O_PATH)) < 0) return -1;
    number = (uint32_t)read_u64(&from), name = read_name(&from);
    /* The remaining flag, RENAME_WHITEOUT, would create a device. */
    if (number & ~(NO_REPLACE | EXCHANGE)) return errno = EINVAL;
    return syscall(SYS_renameat2, fd, name, *other, read_name(&from), number);
  case FUSE_RENAME: case FUSE_LINK:
    if ((*other = open_node(read_u64(&from), O_PATH)) < 0) return -1;
    name = read_name(&from);
    if (request.opcode == FUSE_RENAME) return renameat(fd, name, *other, read_name(&from));
    return linkat(*other, "", fd, name, AT_EMPTY_PATH) || put_entry(fd, name);
  default: return errno = ENOSYS;
  }
}

/* `result` is the start of the first response: a count of bytes, or a node. */
static int repeat_response(int fd, int *other, uint64_t result) {
  switch (request.opcode) {
  case FUSE_UNLINK: case FUSE_RMDIR: case FUSE_RENAME: case FUSE_RENAME2: case FUSE_FALLOCATE: return 0;
  case FUSE_WRITE: return put64(result), 0;
  case FUSE_SETATTR: return put64(0), put64(0), put_attributes(fd, "");
  /* ESTALE would make the kernel create the file again, which another guest has deleted since. */
  default: return (*other = open_node(result, O_PATH)) < 0 ? (errno = EIO) : put_entry(*other, SELF);
  }
}

static int change_once(int fd, int *other, struct reader from) {
  uint8_t *start = out;
  uint64_t result;
  if (server.is_read_only) return errno = EROFS;
  int is_done = recall_change(&result);
  if (is_done ? repeat_response(fd, other, result) : change(fd, other, from)) return -1;
  if (!is_done) remember_change(result = read_u64(&(struct reader){start, out}));
  return request.opcode == FUSE_CREATE && put_open(result, read_u32(&from));
}

/* Returns 0, or something else with `errno`. The caller closes `other`. */
static int serve(int fd, int *other, struct reader from) {
  struct statvfs space;
  ssize_t length;
  uint64_t first = read_u64(&(struct reader){from.at, from.end});
  if (request.extensions & IS_MAPPED && begin_mapping(fd, request.node, first)) return -1;
  switch (request.opcode) {
  case FUSE_LOOKUP: return look_up(fd, other, read_name(&from));
  case FUSE_GETATTR: return put64(0), put64(0), put_attributes(fd, "");
  case FUSE_READLINK: return (length = readlinkat(fd, "", (char *)out, 4095)) < 0 || (out += length, 0);
  case FUSE_OPEN: case FUSE_OPENDIR: return put_open(request.node, first);
  case FUSE_READ: case FUSE_READDIRPLUS: return transfer(fd, other, from);
  case FUSE_FSYNC: case FUSE_FSYNCDIR: return (*other = open_content(fd, O_RDONLY)) < 0 || fsync(*other);
  case FUSE_GETLK: case FUSE_SETLK: case FUSE_SETLKW: return serve_lock(fd, from);
  case CHECK_OPEN: return check_open(fd);
  case FUSE_STATFS:
    if (fstatvfs(volume, &space)) return -1;
    put64(space.f_blocks), put64(space.f_bfree), put64(space.f_bavail), put64(space.f_files);
    put64(space.f_ffree), put32(space.f_bsize), put32(space.f_namemax), put64(space.f_frsize);
    return put64(0), put64(0), put64(0), 0;
  default: return is_change(request.opcode) ? change_once(fd, other, from) : (errno = ENOSYS);
  }
}

static int serve_request(struct reader from) {
  keep_changes(request.extensions & PENDING_MASK);
  if (request.opcode == FUSE_FLUSH && session.key) return serve_close(from), 0;
  if (request.opcode == FUSE_RELEASE || request.opcode == FUSE_RELEASEDIR) {
    return serve_close(from), close_handle(read_u64(&from)), 0;
  }
  int fd = open_node(request.node, O_PATH), other = -1;
  int error = fd < 0 || serve(fd, &other, from) ? errno : 0;
  close(fd), close(other);
  return errno = error;
}

/* Gives the helper a mount of its own, in which no other mount hides a file. A volume that is
 * read-only, or that an earlier release has mounted, has no link to its device. */
static int open_volume(const char *path, const char *device) {
  int context = syscall(FSOPEN, "ext4", 0);
  int failed = syscall(FSCONFIG, context, SET_TEXT, "source", device, 0) ||
               syscall(FSCONFIG, context, CREATE, 0L, 0L, 0);
  int own = failed ? syscall(OPEN_TREE, AT_FDCWD, path, CLONE_ALONE)
                   : syscall(FSMOUNT, context, 0, NO_SUID_DEV_ATIME);
  close(context);
  return openat(own, ".", O_RDONLY | O_DIRECTORY);
}

static void read_mount_count(const char *device) {
  uint16_t count;
  int fd = open(device, O_RDONLY);
  if (pread(fd, &count, sizeof count, MOUNT_COUNT_AT) == sizeof count) mount_count = count;
  close(fd);
}

static void run_helper(enum action action, const char *path, const char *device, int is_read_only) {
  struct handle root = {.bytes = 8};
  struct stat own, system;
  umask(0);
  if ((volume = open_volume(path, device)) < 0 || fstat(volume, &own) || stat("/", &system)) return;
  /* Handles reach a whole file system, which must not be the guest's own. */
  if (own.st_dev == system.st_dev || own.st_ino != EXT4_ROOT) return;
  if (syscall(SYS_name_to_handle_at, volume, "", &root, &volume_mount, AT_EMPTY_PATH)) return;
  read_mount_count(device);
  server = (struct server){own.st_dev, is_read_only, serve_request, has_open_files};
  if (action == SERVE) run_session(1);
  else restore_sessions();
}

/* Waits until each session has stored its record. Nothing is served afterwards. */
void stop_exports(void) {
  if (has_stopped++ || stop[0] < 0) return;
  shutdown(stop[0], SHUT_WR), close(stop[1]);
  poll(&(struct pollfd){stop[0], POLLIN, 0}, 1, STOP_MS);
}

/* The volume's path, whether it is only read, its device, and the action. To serve, the stream takes
 * requests and gives responses. Otherwise it ends when the action is complete. */
void export_folder(uint32_t id, struct reader from) {
  char *path = read_text(&from);
  int both[2] = {-1, -1}, is_read_only = !!read_u32(&from);
  char *device = read_text(&from);
  enum action action = read_u32(&from);
  if (action == STOP_SESSIONS) stop_exports();
  if (action == STOP_SESSIONS || (action == RESTORE_SESSIONS && !folder_count && !has_records(path))) {
    send_number(DONE, id, 0);
    return;
  }
  int failed = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, both) ||
               (stop[0] < 0 && socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, stop));
  /* After a stop the stream ends at once, and the mount looks for the disk's next guest. */
  int pid = failed ? -1 : has_stopped ? 1 : fork_helper(3, (int[]){both[1], proc_fd, stop[1]});
  if (pid == 0) run_helper(action, path, device, is_read_only), _exit(0);
  struct stream *one = pid < 0 ? 0 : add_stream(id, SOCKET_STREAM);
  if (one) unblock(one->input = one->output = both[0]), send_frame(STARTED, id, 0, 0);
  else send_number(DONE, id, errno), close(both[0]);
  close(both[1]);
}
