/* Applies a client's notices of changes. A helper does that, because each may wait for responses. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "agent.h"
#include "fuse.h"

enum { FSPICK = 433, RECONFIGURE = 7 };

/* The kernel trusts no cached entry for the name of a new link. A folder gets no link, so nothing
 * is created. */
static void look_up(const char *folder, const char *inner) {
  char path[strlen(folder) + strlen(inner) + 2];
  sprintf(path, "%s/%s", folder, inner);
  (void)!link("/", path);
}

/* A remount without changes drops the unused entries, and with them their files. */
static void drop_caches(const char *folder) {
  int context = syscall(FSPICK, AT_FDCWD, folder, CLOSE_ON_EXEC);
  if (context < 0) return;
  syscall(FSCONFIG, context, RECONFIGURE, 0L, 0L, 0);
  close(context);
}

void pass_notices(int from, int device, const char *path) {
  union { struct fuse_response head; char bytes[PIPE_BUF + 1]; } notice;
  size_t head = sizeof notice.head;
  while (read(from, &notice, head) > 0 && notice.head.bytes - head <= PIPE_BUF - head) {
    if (read(from, notice.bytes + head, notice.head.bytes - head) < 0) return;
    notice.bytes[notice.head.bytes] = 0;
    if (notice.head.error == NOTICE_LOOK_UP) look_up(path, notice.bytes + head);
    else if (notice.head.error == NOTICE_DROP_CACHES) drop_caches(path);
    else (void)!write(device, &notice, notice.head.bytes);
  }
}
