#include "layers.h"
#include <sys/stat.h>

enum { MAC_BYTES = 16 };

/* The MACs of one layer, for one read. Without a cipher, no chunk matches. */
struct macs { int fd; void *cipher; char batch[BATCH_CHUNKS][MAC_BYTES]; };

#pragma GCC visibility push(hidden)
void open_macs(struct macs *macs, int layer, const struct stat *file);
void read_mac_batch(struct macs *macs, off_t first_chunk);
/* Reports whether a chunk of the batch is known to be intact. Otherwise its hash decides. */
int matches_mac(const struct macs *macs, int place, const struct chunk *chunk);
/* Returns 0 if the matches do not count, because the layer has been written since `open_macs`. */
int close_macs(struct macs *macs, int layer, const struct stat *file);
#pragma GCC visibility pop
