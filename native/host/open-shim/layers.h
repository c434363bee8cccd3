#include <fcntl.h>

/*
 * Marks the descriptor of a sealed disk layer. The flag means nothing to a file that is only read,
 * and the kernel keeps it for us, also in copies of the descriptor.
 */
#define LAYER_FLAGS (O_RDONLY | O_APPEND)
#define LAYER_SUFFIX ".layer"
