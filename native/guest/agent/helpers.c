/* Processes for work that may wait for a client's folder. The agent must never wait for such a
 * folder itself, because the responses pass through it. */
#define _GNU_SOURCE
#include "descriptors.h"
#include "environment.h"
#include "helpers.h"
#include "link.h"
#include "protocol.h"
#include "streams.h"
#include <errno.h>
#include <fcntl.h>
#include <sched.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

/* From Linux 5.9. Older C libraries do not name them. */
enum { CLOSE_RANGE = 436, OPENAT2 = 437, NO_OTHER_MOUNTS = 1 };

int leave_inner_pids(void) {
  int inner = openat(proc_fd, "self/ns/pid_for_children", O_RDONLY | O_CLOEXEC);
  int own = openat(proc_fd, "self/ns/pid", O_RDONLY | O_CLOEXEC);
  int has_failed = inner < 0 || setns(own, CLONE_NEWPID), error = errno;
  close(own);
  if (has_failed) close(inner);
  errno = error;
  return has_failed ? -1 : inner;
}

void return_to_inner_pids(int inner) {
  setns(inner, CLONE_NEWPID);
  close(inner);
}

/* Like fork. The guest's programs can't see the child, which has only these descriptors, numbered
 * from 0. The agent's own begin at 4. */
int fork_helper(int count, int *descriptors) {
  int inner = leave_inner_pids();
  int pid = inner < 0 ? -1 : fork(), error = errno;
  if (pid == 0) {
    for (int i = 0; i < count; i++) dup2(descriptors[i], i);
    syscall(CLOSE_RANGE, count, ~0U, 0);
    return 0;
  }
  return_to_inner_pids(inner);
  errno = error;
  return pid;
}

/* Always 0 in a guest without a client's folder. */
int leaves_root_disk(const char *path) {
  if (!folder_count) return 0;
  uint64_t how[3] = {O_PATH | O_CLOEXEC, 0, NO_OTHER_MOUNTS};
  int fd = syscall(OPENAT2, AT_FDCWD, path, how, sizeof how);
  return fd < 0 ? errno == EXDEV : (close(fd), 0);
}

static int copy_all(int from, int to) {
  static char part[FRAME_BYTES];
  for (ssize_t count; (count = read(from, part, sizeof part));) {
    if (count < 0) return errno;
    for (ssize_t at = 0, written; at < count; at += written) {
      if ((written = write(to, part + at, count - at)) < 0) return errno;
    }
  }
  return 0;
}

/* Descriptor 0 is the pipe for the content. Returns the error number. */
static int serve_file(const char *path, int how, int mode, int uid, int gid, uint64_t offset) {
  struct stat found;
  int was_there = !stat(path, &found), fd = open(path, how | O_NONBLOCK | O_NOCTTY, mode);
  if (fd < 0 || fstat(fd, &found)) return errno;
  if (S_ISDIR(found.st_mode)) return EISDIR;
  if (!was_there) (void)!fchown(fd, uid, gid);
  if (offset) lseek(fd, offset, SEEK_SET);
  fcntl(fd, F_SETFL, how);
  uint64_t facts[2] = {found.st_size, found.st_mtim.tv_sec};
  (void)!write(1, facts, sizeof facts);
  int error = how == O_RDONLY ? copy_all(fd, 0) : copy_all(0, fd);
  return close(fd) && !error ? errno : error;
}

void open_in_helper(uint32_t id, const char *path, int how, int mode, int uid, int gid,
                    uint64_t offset) {
  int writes = how != O_RDONLY, content[2] = {-1, -1}, report[2] = {-1, -1}, pid = -1;
  struct stream *one = add_stream(id, writes ? WRITE_STREAM : READ_STREAM);
  if (!one) return;
  if (!pipe2(content, O_CLOEXEC) && !pipe2(report, O_CLOEXEC)) {
    pid = fork_helper(2, (int[]){content[!writes], report[1]});
  }
  if (pid == 0) {
    int error = serve_file(path, how, mode, uid, gid, offset);
    _exit(write(1, &error, sizeof error) < 0);
  }
  if (pid < 0) send_number(DONE, id, errno);
  close(content[!writes]), close(report[1]);
  unblock(*(writes ? &one->input : &one->output) = content[writes]);
  one->report = report[0];
  one->connecting = 1;
  if (pid < 0) remove_stream(one);
}

/* A helper reports its start with 16 bytes, and its end with an error number. */
void read_report(struct stream *one) {
  uint32_t report[4] = {EIO};
  if (read(one->report, report, sizeof report) == sizeof report) {
    one->connecting = 0;
    send_frame(STARTED, one->id, report, sizeof report);
    return;
  }
  send_number(DONE, one->id, report[0]);
  remove_stream(one);
}
