/* The parts of the kernel's FUSE protocol 7.31 that the agent needs. musl has no header for it. */
#ifndef FUSE_H
#define FUSE_H

#include <stdint.h>

enum {
  FUSE_LOOKUP = 1, FUSE_FORGET, FUSE_GETATTR, FUSE_SETATTR, FUSE_READLINK, FUSE_SYMLINK,
  FUSE_MKNOD = 8, FUSE_MKDIR, FUSE_UNLINK, FUSE_RMDIR, FUSE_RENAME, FUSE_LINK, FUSE_OPEN, FUSE_READ,
  FUSE_WRITE, FUSE_STATFS, FUSE_RELEASE, FUSE_FSYNC = 20, FUSE_INIT = 26, FUSE_OPENDIR,
  FUSE_READDIR, FUSE_RELEASEDIR, FUSE_FSYNCDIR, FUSE_CREATE = 35, FUSE_INTERRUPT,
  FUSE_BATCH_FORGET = 42, FUSE_READDIRPLUS = 44
};

enum { FUSE_ACCESS = 34, FUSE_RENAME2 = 45 };
/* Notices of a client that are for the agent, and not for the kernel. */
enum { NOTICE_LOOK_UP = 1000, NOTICE_DROP_CACHES, NOTICE_SUMMARY };

/* With this much data, a request and its response each fit into a frame. */
#define FUSE_DATA_BYTES 61440

struct fuse_request {
  uint32_t bytes, opcode;
  uint64_t unique, node;
  uint32_t uid, gid, pid;
  uint16_t extensions;
  uint16_t is_repeated;         /* padding for the kernel; set by the agent */
};

/* Without `unique`, it is a notice of a change. */
struct fuse_response { uint32_t bytes; int32_t error; uint64_t unique; };

/* The kernel expects no response to these. The agent responds to INIT. */
static inline int needs_response(uint32_t opcode) {
  return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INIT;
}

#endif
