/* Appends that the kernel has split at the end of a page. */
#ifndef SPLIT_APPENDS_H
#define SPLIT_APPENDS_H

#include "fuse.h"
#include <stddef.h>

/* Responds to a request that may be the first part of an append. */
void accept_first_part(int device, struct fuse_request *);
int awaits_second_part(const struct fuse_request *);
/* Replaces an unsent first part by the whole append, if the next request is its remainder. */
int join_parts(struct fuse_request **unsent, const struct fuse_request *next);
/* How many of the request's bytes the kernel takes for written. 0 for any other request. */
uint32_t count_accepted(const struct fuse_request *);
/* Takes the server's response to a request with such bytes. Returns whether they were written. */
int finish_append(int device, const struct fuse_request *, const uint8_t *response, size_t bytes);

#endif
