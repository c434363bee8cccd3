/* A FUSE server that accepts what tar does, and stores nothing. In a guest, it shows the least time
 * that any server of a bind needs. Its argument is the mount point. */
#include <errno.h>
#include <fcntl.h>
#include <linux/fuse.h>
#include <stdio.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/stat.h>
#include <unistd.h>

enum { VALID_SECONDS = 3600, MAX_WRITE_BYTES = 61440 };

union body {
  struct fuse_init_out init;
  struct fuse_attr_out attributes;
  struct { struct fuse_entry_out entry; struct fuse_open_out handle; } created;
  struct fuse_write_out written;
};

/* Folders have odd numbers, as the root has. */
static void describe(struct fuse_attr *attributes, uint64_t node) {
  attributes->ino = node;
  attributes->mode = (node % 2 ? S_IFDIR : S_IFREG) | 0755;
  attributes->nlink = 1;
}

/* Returns the length of the body, or a negated error number. */
static int respond(const struct fuse_in_header *request, union body *body) {
  static uint64_t created_count;
  struct fuse_entry_out *entry = &body->created.entry;
  switch (request->opcode) {
  case FUSE_INIT:
    body->init.major = 7, body->init.minor = 31;
    body->init.flags = FUSE_BIG_WRITES | FUSE_HANDLE_KILLPRIV;
    body->init.max_write = MAX_WRITE_BYTES;
    return sizeof body->init;
  case FUSE_LOOKUP:
    entry->entry_valid = VALID_SECONDS;
    return sizeof *entry;
  case FUSE_GETATTR: case FUSE_SETATTR:
    body->attributes.attr_valid = VALID_SECONDS;
    describe(&body->attributes.attr, request->nodeid);
    return sizeof body->attributes;
  case FUSE_MKDIR: case FUSE_CREATE:
    entry->nodeid = 2 * ++created_count + (request->opcode == FUSE_MKDIR);
    entry->entry_valid = entry->attr_valid = VALID_SECONDS;
    describe(&entry->attr, entry->nodeid);
    return request->opcode == FUSE_MKDIR ? sizeof *entry : sizeof body->created;
  case FUSE_WRITE:
    body->written.size = ((const struct fuse_write_in *)(request + 1))->size;
    return sizeof body->written;
  /* A bind needs FLUSH to release locks. After ENOSYS, the kernel would no longer send it. */
  case FUSE_FLUSH: case FUSE_RELEASE: return 0;
  default: return -ENOSYS;
  }
}

int main(int count, char **words) {
  static union { struct fuse_in_header head; char bytes[2 * MAX_WRITE_BYTES]; } request;
  struct { struct fuse_out_header head; union body body; } response;
  char options[128];
  int device = open("/dev/fuse", O_RDWR);
  snprintf(options, sizeof options, "fd=%d,rootmode=40000,user_id=0,group_id=0,default_permissions", device);
  if (count != 2 || mount("empty", words[1], "fuse", MS_NOATIME, options) || daemon(0, 0)) return perror("mount"), 1;
  while (read(device, &request, sizeof request) > 0) {
    if (request.head.opcode == FUSE_FORGET || request.head.opcode == FUSE_BATCH_FORGET) continue;
    memset(&response, 0, sizeof response);
    int result = respond(&request.head, &response.body);
    response.head.unique = request.head.unique;
    response.head.error = result < 0 ? result : 0;
    response.head.len = sizeof response.head + (result < 0 ? 0 : result);
    (void)!write(device, &response, response.head.len);
  }
  return 0;
}
