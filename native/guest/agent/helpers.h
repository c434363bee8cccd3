#ifndef HELPERS_H
#define HELPERS_H

#include "streams.h"
#include <stdint.h>

/* The guest's programs can't see the children that are made between these two calls. The first
 * returns the argument of the second, or -1 with `errno`. */
int leave_inner_pids(void);
void return_to_inner_pids(int inner);
int fork_helper(int count, int *descriptors);
int leaves_root_disk(const char *path);
void open_in_helper(uint32_t id, const char *path, int how, int mode, int uid, int gid,
                    uint64_t offset);
void read_report(struct stream *);

#endif
