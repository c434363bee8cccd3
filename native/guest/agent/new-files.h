/* The files that programs are just creating in a client's folder. */
#ifndef NEW_FILES_H
#define NEW_FILES_H

#include "fuse.h"
#include <stddef.h>

enum { MAX_NEW_FILES = 8 };

struct new_files {
  struct new_file {
    uint64_t node, handle;      /* node 0 marks a free place */
    uint32_t creator;
    long expires_at;
    struct fuse_attributes attributes;
  } files[MAX_NEW_FILES];
  unsigned next;
  /* The owner that the host has last accepted for a file. */
  struct { uint32_t is_known, uid, gid; } accepted;
};

/* Must see every response. */
void note_new_file(struct new_files *, const struct fuse_request *, const uint8_t *response, size_t bytes);
/* Must see every request. Returns whether it has responded to a change, which is still to be sent. */
int respond_early(struct new_files *, int device, struct fuse_request *, int may_defer);
int is_deferred(const struct fuse_request *);
/* Of a write, or of a deferred change. */
uint64_t find_handle(const struct fuse_request *);
/* Returns whether `next` has become a part of the earlier request. */
int merge_changes(struct fuse_request *unsent, const struct fuse_request *next);

#endif
