/* Mounts the image's disk, and makes it the agent's root. A booted guest does this at once. The
 * guest of a base snapshot has no disk, and does it when the host has given it one. */
#define _GNU_SOURCE
#include "container.h"
#include "descriptors.h"
#include "environment.h"
#include "log.h"
#include "root.h"
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <sched.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

/* The files that the init script has made in /identity. */
static const char *const IDENTITY_FILES[] = {"hostname", "hosts", "resolv.conf", "machine-id"};

/* The folder for the image, until that is the root. */
static const char *root;
/* The disk's virtio device while it has no driver. */
static const char *parked_drive;

/*
 * Keeps descriptors of what lies outside of the image's root, and enters a new mount namespace.
 * After a mere chroot, the kernel would refuse user namespaces, and entering the mount namespace
 * would lead to the initial root. The kernel's own helpers stay in the initial root, where the
 * modules are.
 */
void prepare_root(const char *folder, const char *drive) {
  root = folder;
  parked_drive = drive;
  if (unshare(CLONE_NEWNS)) perror("unshare"), _exit(1);
  proc_fd = open("/proc", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  cgroup_fd = open("/sys/fs/cgroup", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  tools_fd = open("/bin/busybox", O_RDONLY | O_CLOEXEC);
  identity_fd = open("/identity", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
  kernel_fd = open("/dev/kmsg", O_RDONLY | O_NONBLOCK | O_CLOEXEC);
  if (kernel_fd >= 0) lseek(kernel_fd, 0, SEEK_END);
}

static void bind_identity(const char *name) {
  char own[64], image[64];
  struct stat found;
  snprintf(own, sizeof own, "/identity/%s", name);
  snprintf(image, sizeof image, "etc/%s", name);
  /* A link may lead to a file that exists only on the image's former host. */
  if (!lstat(image, &found) && S_ISLNK(found.st_mode)) unlink(image);
  mknod(image, S_IFREG | 0644, 0);
  mount(own, image, 0, MS_BIND, 0);
}

/* Changes none of the image's files, except that it creates missing mount points.
 * Returns an error number, or 0. */
int enter_root(void) {
  if (!root) return EALREADY;
  /* The driver reads the disk's size anew. */
  int error = parked_drive ? write_text("/sys/bus/virtio/drivers/virtio_blk/bind", parked_drive) : 0;
  if (error) return error;
  if (mount("/dev/vda", root, "ext4", MS_NOATIME, "discard") || chdir(root)) return errno;
  mkdir("proc", 0755), mkdir("sys", 0755), mkdir("dev", 0755), mkdir("etc", 0755);
  if (!mkdir("tmp", 0755)) chmod("tmp", 01777);
  mount("/sys", "sys", 0, MS_BIND | MS_REC, 0);
  mount("/dev", "dev", 0, MS_BIND | MS_REC, 0);
  for (size_t i = 0; i < sizeof IDENTITY_FILES / sizeof *IDENTITY_FILES; i++) {
    bind_identity(IDENTITY_FILES[i]);
  }
  if (mount(".", "/", 0, MS_MOVE, 0) || chroot(".")) return errno;
  root = 0;
  /* As on a host with systemd. Container engines need it to pass mounts on. */
  mount(0, "/", 0, MS_REC | MS_SHARED, 0);
  return 0;
}

/* Runs the agent's own program from the disk, so that the kernel reads and maps a file there. */
static void run_from_disk(int program) {
  int copy = open("/tmp/agent", O_WRONLY | O_CREAT, 0700);
  sendfile(copy, program, 0, INT_MAX);
  fsync(copy);
  posix_fadvise(copy, 0, 0, POSIX_FADV_DONTNEED);
  close(copy), close(2);
  mount("proc", "/proc", "proc", 0, 0);
  /* It ends at once, because this port does not exist. */
  execl("/tmp/agent", "agent", "/missing", (char *)0);
}

/*
 * Takes the steps of a start on a scratch disk, in namespaces that end afterwards. The pages that a
 * start touches are then mapped, and under emulation its code is translated. Runs as an operation
 * on files, and leaves the drive without a driver again.
 */
int try_root(void) {
  if (!root || !parked_drive) return EALREADY;
  int status, pid = fork();
  if (!pid) {
    int program = open("/agent", O_RDONLY);
    int error = unshare(CLONE_NEWNS | CLONE_NEWPID) ? errno : enter_root();
    if (!error && !fork()) run_from_disk(program), _exit(0);
    wait(0);
    sync();
    if (!error) mount(0, "/", 0, MS_REMOUNT | MS_RDONLY, 0);
    _exit(error);
  }
  if (pid < 0 || waitpid(pid, &status, 0) < 0) return errno;
  if (status) return WIFEXITED(status) ? WEXITSTATUS(status) : EIO;
  return write_text("/sys/bus/virtio/drivers/virtio_blk/unbind", parked_drive);
}
