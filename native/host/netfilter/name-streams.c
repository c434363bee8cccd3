/* Reads the answers of a name server that come by TCP, as resolvers request them after a truncated answer. */
#include "netfilter.h"
#include <stdlib.h>

int follow_name_stream(struct name_stream *stream, const uint8_t *data, size_t bytes) {
  for (const uint8_t *end = data + bytes; data < end; data++) {
    if (stream->bytes < LENGTH_BYTES) stream->length = stream->length << 8 | *data;
    else stream->message[stream->bytes - LENGTH_BYTES] = *data;
    if (++stream->bytes == LENGTH_BYTES && !(stream->message = malloc(stream->length))) return 0;
    if (stream->bytes < LENGTH_BYTES + stream->length) continue;
    learn_answer(stream->message, stream->length);
    free(stream->message);
    *stream = (struct name_stream){0};
  }
  return 1;
}
