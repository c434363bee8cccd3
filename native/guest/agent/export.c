/* Serves a volume to the FUSE mount of another sandbox, which is not trusted. A node's number is the
 * file's handle in ext4, so whichever guest has the volume next can continue. Nothing is cached. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "agent.h"
#include "fuse.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { ROOT_NODE = 1, EXT4_ROOT = 2, MAX_OPEN = 65536, ENTRY_BYTES = 128, DIRENT_BYTES = 24 };
enum { SET_MODE = 1, SET_UID = 2, SET_GID = 4, SET_SIZE = 8, SET_ATIME = 16, SET_MTIME = 32 };
/* The helper's descriptor of /proc. */
enum { PROC = 1 };

struct handle { uint32_t bytes; int type; uint64_t node; };

static int volume, volume_mount, is_read_only;
/* By descriptor. An open file only keeps the content of a deleted file. */
static uint64_t open_nodes[MAX_OPEN];
static struct fuse_request request;
static struct { struct fuse_response head; uint8_t body[FRAME_BYTES]; } response;
static uint8_t *out;

static void put32(uint32_t number) { out = mempcpy(out, &number, 4); }
static void put64(uint64_t number) { out = mempcpy(out, &number, 8); }

static int open_node(uint64_t node, int how) {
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

static int put_entry(int folder, const char *name) {
  struct handle handle = {.bytes = 8};
  int mount_id;
  if (syscall(SYS_name_to_handle_at, folder, name, &handle, &mount_id, 0)) return -1;
  if (mount_id != volume_mount) return errno = EXDEV, -1;
  put64(handle.node), put64(0), put64(0), put64(0), put64(0);
  return put_attributes(folder, name);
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

static int put_open(uint64_t node) {
  int fd = open_node(node, O_PATH);
  if (fd < 0) return -1;
  if (fd >= MAX_OPEN) return close(fd), errno = ENFILE;
  open_nodes[fd] = node;
  return put64(fd), put64(0), 0;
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
  long bytes = lseek(fd, offset, SEEK_SET) < 0 ? -1 : syscall(SYS_getdents64, fd, &found, sizeof found);
  for (long at = 0; at < bytes;) {
    struct dirent *one = (struct dirent *)(found.bytes + at);
    size_t length = strlen(one->d_name), size = (ENTRY_BYTES + DIRENT_BYTES + length + 7) & ~7;
    if (out + size > response.body + most) break;
    uint8_t *start = memset(out, 0, size);
    out += ENTRY_BYTES;
    put64(one->d_ino), put64(one->d_off), put32(length), put32(one->d_type);
    memcpy(out, one->d_name, length);
    out = start + size;
    at += one->d_reclen;
  }
  return bytes < 0;
}

static int transfer(int fd, int *other, struct reader from) {
  read_u64(&from);
  uint64_t offset = read_u64(&from);
  uint32_t bytes = read_u32(&from), is_of_cache = read_u32(&from) & 1;
  read_u64(&from);
  int appends = read_u64(&from) & O_APPEND && !is_of_cache, writes = request.opcode == FUSE_WRITE;
  if (bytes > FUSE_DATA_BYTES) bytes = FUSE_DATA_BYTES;
  if ((*other = open_content(fd, !writes ? O_RDONLY : O_WRONLY | (appends ? O_APPEND : 0))) < 0) return -1;
  if (request.opcode == FUSE_READDIRPLUS) return put_listing(*other, offset, bytes);
  if (lseek(*other, offset, SEEK_SET) < 0) return -1;
  ssize_t done = writes ? write(*other, from.at, from.end - from.at) : read(*other, out, bytes);
  if (done < 0) return -1;
  if (writes) put64(done);
  else out += done;
  return 0;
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
    return put_new_entry(fd, name) || (memcpy(&number, response.body, 8), put_open(number));
  default:
    if ((*other = open_node(read_u64(&from), O_PATH)) < 0) return -1;
    name = read_name(&from);
    if (request.opcode == FUSE_RENAME) return renameat(fd, name, *other, read_name(&from));
    return linkat(*other, "", fd, name, AT_EMPTY_PATH) || put_entry(fd, name);
  }
}

/* Returns 0, or something else with `errno`. The caller closes `other`. */
static int serve(int fd, int *other, struct reader from) {
  struct statvfs space;
  ssize_t length;
  uint64_t held;
  switch (request.opcode) {
  case FUSE_LOOKUP: return put_entry(fd, read_name(&from));
  case FUSE_GETATTR: return put64(0), put64(0), put_attributes(fd, "");
  case FUSE_READLINK: return (length = readlinkat(fd, "", (char *)out, 4095)) < 0 || (out += length, 0);
  case FUSE_OPEN: case FUSE_OPENDIR: return put_open(request.node);
  case FUSE_READ: case FUSE_READDIRPLUS: return transfer(fd, other, from);
  case FUSE_FSYNC: case FUSE_FSYNCDIR: return (*other = open_content(fd, O_RDONLY)) < 0 || fsync(*other);
  case FUSE_RELEASE: case FUSE_RELEASEDIR:
    held = read_u64(&from);
    if (held < MAX_OPEN && open_nodes[held] == request.node) open_nodes[held] = 0, *other = held;
    return 0;
  case FUSE_STATFS:
    if (fstatvfs(volume, &space)) return -1;
    put64(space.f_blocks), put64(space.f_bfree), put64(space.f_bavail), put64(space.f_files);
    put64(space.f_ffree), put32(space.f_bsize), put32(space.f_namemax), put64(space.f_frsize);
    return put64(0), put64(0), put64(0), 0;
  case FUSE_SETATTR: case FUSE_WRITE: case FUSE_UNLINK: case FUSE_RMDIR: case FUSE_SYMLINK:
  case FUSE_MKDIR: case FUSE_MKNOD: case FUSE_CREATE: case FUSE_RENAME: case FUSE_LINK:
    return is_read_only ? (errno = EROFS) : change(fd, other, from);
  default: return errno = ENOSYS;
  }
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

static void serve_all(const char *path, const char *device) {
  static uint8_t body[FRAME_BYTES];
  struct handle root = {.bytes = 8};
  struct stat own, system;
  umask(0);
  if ((volume = open_volume(path, device)) < 0 || fstat(volume, &own) || stat("/", &system)) return;
  /* Handles reach a whole file system, which must not be the guest's own. */
  if (own.st_dev == system.st_dev || own.st_ino != EXT4_ROOT) return;
  if (syscall(SYS_name_to_handle_at, volume, "", &root, &volume_mount, AT_EMPTY_PATH)) return;
  while (recv(0, &request, sizeof request, MSG_WAITALL) == sizeof request) {
    size_t bytes = request.bytes - sizeof request;
    if (bytes > sizeof body || (bytes && recv(0, body, bytes, MSG_WAITALL) != (ssize_t)bytes)) return;
    if (!needs_response(request.opcode)) continue;
    out = response.body;
    int fd = open_node(request.node, O_PATH), other = -1;
    int error = fd < 0 || serve(fd, &other, (struct reader){body, body + bytes}) ? errno : 0;
    close(fd), close(other);
    bytes = sizeof response.head + (error ? 0 : out - response.body);
    response.head = (struct fuse_response){bytes, -error, request.unique};
    if (write(0, &response, bytes) != (ssize_t)bytes) return;
  }
}

/* The volume's path, whether it is only read, and its device. The stream takes requests and gives
 * responses. */
void export_folder(uint32_t id, struct reader from) {
  char *path = read_text(&from);
  int both[2] = {-1, -1};
  is_read_only = read_u32(&from);
  char *device = read_text(&from);
  int failed = socketpair(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC, 0, both);
  int pid = failed ? -1 : fork_helper(2, (int[]){both[1], proc_fd});
  if (pid == 0) serve_all(path, device), _exit(0);
  struct stream *one = pid < 0 ? 0 : add_stream(id, SOCKET_STREAM);
  if (one) unblock(one->input = one->output = both[0]), send_frame(STARTED, id, 0, 0);
  else send_number(DONE, id, errno), close(both[0]);
  close(both[1]);
}
