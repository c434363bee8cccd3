#pragma once
#include <fcntl.h>

/*
 * Marks the descriptor of a sealed disk layer. The flag means nothing to a file that is only read,
 * and the kernel keeps it for us, also in copies of the descriptor.
 */
#define LAYER_FLAGS (O_RDONLY | O_APPEND)
#define LAYER_SUFFIX ".layer"

enum { CHUNK_BYTES = 65536, HASH_BYTES = 32, FOOTER_BYTES = 32 };
/* The hashes and MACs of so many chunks are read together. */
enum { BATCH_CHUNKS = 32 };

/* A chunk, and the hash that its layer records. A MAC covers both. */
struct chunk { char bytes[CHUNK_BYTES], hash[HASH_BYTES]; };
