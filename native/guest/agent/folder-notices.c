/* Applies a client's notices of changes. A helper does that, because each may wait for responses. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "file-users.h"
#include "folder-listers.h"
#include "folder-notices.h"
#include "fuse.h"
#include <stdlib.h>
#include <sys/syscall.h>

enum { FSPICK = 433, RECONFIGURE = 7 };

/* The kernel trusts no cached entry for the name of a new link. A folder gets no link, so nothing
 * is created. */
static void look_up(const char *folder, const char *inner) {
  char path[strlen(folder) + strlen(inner) + 2];
  sprintf(path, "%s/%s", folder, inner);
  (void)!link("/", path);
}

/* `name` is a link of /proc. A file's handle in FUSE has its node. */
static void refresh_file(int links, const char *name, int device, const char *folder) {
  char path[PATH_MAX];
  struct { uint32_t bytes, type, high, low, generation; } handle = {.bytes = 12};
  int mount_id, top = strlen(folder), length = readlinkat(links, name, path, sizeof path - 1);
  if (length <= top || memcmp(path, folder, top) || path[top] != '/') return;
  if (!syscall(SYS_name_to_handle_at, links, name, &handle, &mount_id, AT_SYMLINK_FOLLOW)) {
    struct inode_notice notice = {
      {sizeof notice, NOTICE_INODE, 0}, (uint64_t)handle.high << 32 | handle.low, -1, 0,
    };
    (void)!write(device, &notice, sizeof notice);
  }
  path[length] = '/';
  for (int at = top + 1; at <= length; at++) {
    if (path[at] == '/') path[at] = 0, look_up(folder, path + top + 1), path[at] = '/';
  }
}

/* A new process of the client does not know the names that have gone, and cannot report them. */
static void refresh_used_files(int proc, int device, const char *folder) {
  DIR *processes = open_folder_at(proc, ".");
  if (!processes) return;
  for (struct dirent *one; (one = readdir(processes));) {
    char name[32];
    snprintf(name, sizeof name, "%d/fd", atoi(one->d_name));
    DIR *links = open_folder_at(proc, name);
    if (!links) continue;
    refresh_file(dirfd(links), "../cwd", device, folder);
    while ((one = readdir(links))) refresh_file(dirfd(links), one->d_name, device, folder);
    closedir(links);
  }
  closedir(processes);
}

/* A remount without changes drops the unused entries, and with them their files. */
static void drop_caches(const char *folder) {
  int context = syscall(FSPICK, AT_FDCWD, folder, CLOSE_ON_EXEC);
  if (context < 0) return;
  syscall(FSCONFIG, context, RECONFIGURE, 0L, 0L, 0);
  close(context);
}

void pass_notices(int from, int device, int proc, const char *path) {
  union { struct fuse_response head; char bytes[PIPE_BUF + 1]; } notice;
  size_t head = sizeof notice.head;
  while (read(from, &notice, head) > 0 && notice.head.bytes - head <= PIPE_BUF - head) {
    if (read(from, notice.bytes + head, notice.head.bytes - head) < 0) return;
    notice.bytes[notice.head.bytes] = 0;
    if (notice.head.error == NOTICE_LOOK_UP) look_up(path, notice.bytes + head);
    else if (notice.head.error == NOTICE_DROP_CACHES) drop_caches(path), refresh_used_files(proc, device, path);
    else if (notice.head.error == NOTICE_LIST) list_soon(device, path, notice.bytes + head, notice.head.bytes - head);
    else (void)!write(device, &notice, notice.head.bytes);
  }
}
