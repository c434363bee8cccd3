/* What a client has told the agent in advance about a served folder. */
#ifndef FOLDER_CACHE_H
#define FOLDER_CACHE_H

#include "fuse.h"
#include <stddef.h>

struct folder_cache {
  struct {
    uint64_t node;              /* 0 without a summary */
    struct fuse_attribute_response attributes;
    uint8_t names[2048];
  } summary;
  uint32_t name_bits;
  long expires_at;
};

/* Returns 0 for any other notice, which ends the present summary. */
int take_summary(struct folder_cache *, const uint8_t *notice, size_t bytes);
/* Reports whether the request may wait a moment, to travel with the creation of the next file. */
int may_wait(const struct folder_cache *, const struct fuse_request *);
/* Must see every request. Returns whether it has responded. */
int respond_from_cache(struct folder_cache *, int device, const struct fuse_request *);

#endif
