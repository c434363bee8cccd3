#include "layers.h"
#include <stdint.h>
#include <sys/stat.h>

/* The MACs of one layer, for one read. Without a cipher, no chunk matches. */
struct macs { int fd, layer; int64_t written_ns; void *cipher; };

#pragma GCC visibility push(hidden)
struct macs open_macs(int layer, const struct stat *file);
/* Reports whether a chunk that was just read is known to be intact. Otherwise its hash decides. */
int matches_mac(const struct macs *macs, off_t index, const struct chunk *chunk);
void close_macs(const struct macs *macs);
#pragma GCC visibility pop
