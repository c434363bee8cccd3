/* What a client has told the agent in advance about a served folder. */
#ifndef FOLDER_CACHE_H
#define FOLDER_CACHE_H

#include "fuse.h"
#include <stddef.h>

/* Each says for how long the kernel may keep it. */
struct fuse_attributes { uint64_t seconds; uint32_t sizes_and_times[17], mode, links, uid, gid, rest[3]; };
struct fuse_entry { uint64_t node, generation, name_seconds, rest[13]; };

struct folder_cache {
  struct {
    uint64_t node;              /* 0 without a summary */
    struct fuse_attributes attributes;
    uint8_t names[2048];
  } summary;
  uint32_t name_bits;
  long expires_at;
  /* The response to the latest SETATTR, until the next request. */
  struct { uint64_t node; struct fuse_attributes attributes; long at; } changed;
};

/* Returns 0 for any other notice, which ends the present summary. */
int take_summary(struct folder_cache *, const uint8_t *notice, size_t bytes);
void note_attributes(struct folder_cache *, const struct fuse_request *, const uint8_t *response, size_t bytes);
/* Reports whether the request may wait a moment, to travel with the creation of the next file. */
int may_wait(const struct folder_cache *, const struct fuse_request *);
/* Must see every request. Returns whether it has responded. */
int respond_from_cache(struct folder_cache *, int device, const struct fuse_request *);

#endif
