/* Lists the folders that a program is scanning, so that the kernel gets their files' attributes in
 * few round trips. Processes of their own do that, because notices of changes must not wait. */
#define _GNU_SOURCE
#include "folder-listers.h"
#include "fuse.h"
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* git scans several folders at once. */
enum { LISTERS = 4 };

static void list_folders(int queue, int device, const char *mount_path) {
  struct { uint64_t node; char inner[PIPE_BUF]; } job;
  char path[PATH_MAX], entries[16384];
  /* A lister that waits for a response would keep the device open, and with it the mount. */
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  while (read(queue, &job, sizeof job) > (ssize_t)sizeof job.node) {
    /* The kernel would otherwise use its cached listing. */
    struct inode_notice notice = {{sizeof notice, NOTICE_INODE, 0}, job.node, 0, 0};
    (void)!write(device, &notice, sizeof notice);
    if (snprintf(path, sizeof path, "%s/%s", mount_path, job.inner) >= PATH_MAX) continue;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_NOFOLLOW);
    while (syscall(SYS_getdents64, fd, entries, sizeof entries) > 0) {}
    close(fd);
  }
  _exit(0);
}

void list_soon(int device, const char *mount_path, const char *body, size_t bytes) {
  static int queue = -1;
  int both[2];
  if (queue < 0) {
    if (socketpair(AF_UNIX, SOCK_SEQPACKET, 0, both)) return;
    for (int i = 0; i < LISTERS; i++) {
      /* The agent finds out from the pipe of notices, descriptor 0, whether the helper has ended. */
      if (!fork()) close(0), close(both[0]), list_folders(both[1], device, mount_path);
    }
    queue = both[0], close(both[1]);
  }
  send(queue, body, bytes, MSG_DONTWAIT | MSG_NOSIGNAL);
}
