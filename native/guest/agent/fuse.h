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

enum { FUSE_GETXATTR = 22, FUSE_ACCESS = 34, FUSE_RENAME2 = 45 };
/* Notices of a client that are for the agent, and not for the kernel. */
enum { NOTICE_LOOK_UP = 1000, NOTICE_DROP_CACHES, NOTICE_SUMMARY, NOTICE_LIST };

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

enum { NOTICE_INODE = 2 };
struct inode_notice { struct fuse_response head; int64_t node, offset, bytes; };

/* The part that attributes and requests to change them have in common. */
struct fuse_settable { uint64_t atime, mtime, ctime; uint32_t atime_ns, mtime_ns, ctime_ns, mode; };
struct fuse_attributes { uint64_t inode, size, blocks; struct fuse_settable settable; uint32_t links, uid, gid, rest[3]; };
/* The seconds say for how long the kernel may keep a response. */
struct fuse_attribute_response { uint64_t seconds, unused; struct fuse_attributes attributes; };
struct fuse_entry { uint64_t node, generation, name_seconds, seconds, unused; struct fuse_attributes attributes; };

struct fuse_opened {
  uint64_t handle;
  uint32_t flags;
  uint32_t inode;               /* padding for the kernel; see TAKES_HOST_INODES */
};

struct write_request {
  struct fuse_request head;
  uint64_t handle, offset;
  uint32_t bytes, kind;
  uint64_t waits_until;         /* a lock's owner for the kernel, which cached writes lack */
  uint32_t open_flags;
  uint32_t accepted;            /* padding for the kernel and the server: bytes that the agent has confirmed */
  uint8_t data[];
};
struct write_response { struct fuse_response head; uint32_t bytes, unused; };

/* The kernel expects no response to these. The agent responds to INIT. */
static inline int needs_response(uint32_t opcode) {
  return opcode != FUSE_FORGET && opcode != FUSE_BATCH_FORGET && opcode != FUSE_INIT;
}

#endif
