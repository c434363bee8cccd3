/* Additions to FUSE with which several kernels share files. A session is the state that a server
 * keeps for one mount: its locks, its mappings and its latest changes. */
#ifndef SESSION_PROTOCOL_H
#define SESSION_PROTOCOL_H

#include "fuse.h"

enum { FUSE_FLUSH = 25, FUSE_GETLK = 31, FUSE_SETLK, FUSE_SETLKW, FUSE_DESTROY = 38, FUSE_FALLOCATE = 43 };
enum { OPEN_UNCACHED = 1, WRITE_FROM_MAPPING = 1 };
/* In the response to CREATE, a client lets the agent defer changes (new-files.c). The kernel ignores it. */
enum { OPEN_DEFERS = 1 << 30 };

/* The first request on each connection. Servers of release 0.3.0 respond with ENOSYS. */
enum { OPEN_SESSION = 4000 };
/* The body of that request and of its response. */
struct session {
  uint64_t key;                 /* names the mount; the host replaces the guest's value */
  uint64_t history_id;          /* changes when the server may have lost changes */
  uint64_t locks_id;            /* changes when the server has released the locks */
  uint64_t last_unique;         /* reveals a guest that was rolled back */
};

/* Succeeds if the session has the node open. Only the host asks, and earlier servers respond with ENOSYS. */
enum { CHECK_OPEN = 4001 };

/* A response with this id ends the connection. Its error, if any, fails the waiting requests. */
#define CONNECTION_ENDED (~1ULL)

/* In a request's `extensions`. */
enum {
  PENDING_MASK = 0x3ff,         /* how many requests lack their response */
  /* A client may show inode numbers that differ from the nodes. The response to OPEN and CREATE then has
   * the number's low half, by which the agent finds the file's mappings. */
  TAKES_HOST_INODES = 0x800,
  HOLDS_LOCKS = 0x1000,         /* the mount has locks or mappings */
  IS_MAPPED = 0x2000,           /* the request's handle is mapped for writing */
  ENDS_CLAIMS = 0x4000,         /* the released handle has locks, or the right to map */
  /* A LOOKUP's user and group are the node that the name had. If that folder has moved, its path
   * follows the entry in the response. */
  KNOWS_NODE = 0x8000,
};

/* The response to SETLK has 4 bytes, which say whether the owner still has a lock on the file. */
struct lock_range { uint64_t start, end; uint32_t type, pid; };
struct lock_request { uint64_t handle, owner; struct lock_range range; uint32_t is_flock, unused; };
struct flush_request { uint64_t handle, unused, owner; };

static inline int is_lock_request(uint32_t opcode) { return opcode >= FUSE_GETLK && opcode <= FUSE_SETLKW; }

static inline int is_change(uint32_t opcode) {
  switch (opcode) {
  case FUSE_SETATTR: case FUSE_WRITE: case FUSE_UNLINK: case FUSE_RMDIR: case FUSE_SYMLINK:
  case FUSE_MKDIR: case FUSE_MKNOD: case FUSE_CREATE: case FUSE_RENAME: case FUSE_LINK:
  case FUSE_FALLOCATE: case FUSE_RENAME2:
    return 1;
  default: return 0;
  }
}

#endif
