/* Saves round trips for a small new file. Until the file is first closed, the agent responds to its
 * writes and attributes itself, and sends them together. `close` and `fsync` wait for the host. The
 * client permits this for each file, and only where a failure is unlikely. */
#include "new-files.h"
#include "session-protocol.h"
#include "timing.h"
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { NEW_MS = 1000, MAX_DEFERRED_BYTES = 65536, SET_ID_BITS = 06000 };
enum { SET_MODE = 1, SET_UID = 2, SET_GID = 4, SET_ATIME = 16, SET_MTIME = 32 };
enum { DEFERRABLE = SET_MODE | SET_UID | SET_GID | SET_ATIME | SET_MTIME };

struct attribute_change {
  struct fuse_request head;
  uint32_t what;
  uint32_t is_deferred;         /* padding for the kernel and the server */
  uint64_t handle, size, lock_owner;
  struct fuse_settable wanted;
  uint32_t unused, uid, gid;
};

static struct new_file *find_file(struct new_files *all, uint64_t node) {
  for (int at = 0; node && at < MAX_NEW_FILES; at++) {
    if (all->files[at].node == node) return all->files + at;
  }
  return 0;
}

void note_new_file(struct new_files *all, const struct fuse_request *request, const uint8_t *bytes, size_t count) {
  struct { struct fuse_response head; struct fuse_entry entry; struct fuse_opened opened; } created;
  const struct attribute_change *change = (const void *)request;
  /* An error has no body. */
  if (count == sizeof created.head) return;
  if (request->opcode == FUSE_SETATTR && change->what & SET_UID && change->what & SET_GID) {
    all->accepted.is_known = 1, all->accepted.uid = change->uid, all->accepted.gid = change->gid;
  }
  if (request->opcode != FUSE_CREATE || count != sizeof created) return;
  memcpy(&created, bytes, count);
  struct new_file *file = find_file(all, created.entry.node);
  if (file) file->node = 0;
  if (!(created.opened.flags & OPEN_DEFERS)) return;
  all->files[all->next++ % MAX_NEW_FILES] = (struct new_file){
    created.entry.node, created.opened.handle, request->pid, now_ms() + NEW_MS, created.entry.attributes,
  };
}

static int defer_write(struct new_file *file, int device, struct write_request *request) {
  uint64_t end = request->offset + request->bytes;
  if (request->handle != file->handle || request->kind || request->open_flags & O_APPEND) return 0;
  if (!request->bytes || end > MAX_DEFERRED_BYTES) return 0;
  if (end > file->attributes.size) file->attributes.size = end;
  struct write_response response = {{sizeof response, 0, request->head.unique}, request->accepted = request->bytes, 0};
  (void)!write(device, &response, sizeof response);
  return 1;
}

static void copy_change(const struct attribute_change *change, struct fuse_settable *to, uint32_t *uid, uint32_t *gid) {
  const struct fuse_settable *from = &change->wanted;
  if (change->what & SET_MODE) to->mode = from->mode;
  if (change->what & SET_UID) *uid = change->uid;
  if (change->what & SET_GID) *gid = change->gid;
  if (change->what & SET_ATIME) to->atime = from->atime, to->atime_ns = from->atime_ns;
  if (change->what & SET_MTIME) to->mtime = from->mtime, to->mtime_ns = from->mtime_ns;
}

/* Programs tolerate a refused `chown`, but no failed `close`. So a new owner is first tried. */
static int defer_change(const struct new_files *all, struct new_file *file, int device, struct attribute_change *change) {
  /* The attributes expire at once, so `stat` gets those of the host. */
  struct { struct fuse_response head; struct fuse_attribute_response body; } response = {
    {sizeof response, 0, change->head.unique}, {.attributes = file->attributes},
  };
  struct fuse_attributes *now = &response.body.attributes;
  /* The request names no handle, and only the creator is known to close the file afterwards. */
  if (change->head.pid != file->creator || change->what & ~DEFERRABLE) return 0;
  copy_change(change, &now->settable, &now->uid, &now->gid);
  int keeps_owner = now->uid == file->attributes.uid && now->gid == file->attributes.gid;
  int is_accepted = all->accepted.is_known && now->uid == all->accepted.uid && now->gid == all->accepted.gid;
  if (!(keeps_owner || is_accepted) || now->settable.mode & SET_ID_BITS) return 0;
  file->attributes = *now;
  change->is_deferred = 1, change->handle = file->handle;
  (void)!write(device, &response, sizeof response);
  return 1;
}

/* Any other request ends the deferral. A shell closes a file once before its command writes, and
 * checks no later `close`, so those writes must report their own errors. */
int respond_early(struct new_files *all, int device, struct fuse_request *request, int may_defer) {
  struct new_file *file = find_file(all, request->node);
  if (!file || request->opcode == FUSE_GETATTR || request->opcode == FUSE_GETXATTR) return 0;
  if (may_defer && now_ms() < file->expires_at) {
    if (request->opcode == FUSE_WRITE && defer_write(file, device, (void *)request)) return 1;
    if (request->opcode == FUSE_SETATTR && defer_change(all, file, device, (void *)request)) return 1;
  }
  return file->node = 0;
}

int is_deferred(const struct fuse_request *request) {
  const struct write_request *written = (const void *)request;
  if (request->opcode == FUSE_WRITE) return written->accepted && !(written->open_flags & O_APPEND);
  return request->opcode == FUSE_SETATTR && ((const struct attribute_change *)request)->is_deferred;
}

uint64_t find_handle(const struct fuse_request *request) {
  if (request->opcode == FUSE_WRITE) return ((const struct write_request *)request)->handle;
  return ((const struct attribute_change *)request)->handle;
}

int merge_changes(struct fuse_request *unsent, const struct fuse_request *next) {
  struct attribute_change *first = (void *)unsent;
  const struct attribute_change *second = (const void *)next;
  if (unsent->opcode != FUSE_SETATTR || next->opcode != FUSE_SETATTR || unsent->node != next->node) return 0;
  if (!first->is_deferred || !second->is_deferred || unsent->is_repeated) return 0;
  copy_change(second, &first->wanted, &first->uid, &first->gid);
  first->what |= second->what;
  return 1;
}
