/*
 * Reads what the daemon sends. A file's content is a series of parts, each after a signed number of
 * 8 bytes: the length of its data, minus the length of a hole, or 0 for the end. So the end of the
 * input, which is all that a lost daemon leaves, never passes for the end of a file.
 */
#include "copy-files.h"

static char buffer[262144];
static size_t from, to;

/* Returns how many of the wanted bytes are at `buffer + from`: 0 at the end of the input. */
static size_t fill(uint64_t wanted) {
  if (from == to) {
    ssize_t count = read(0, buffer, sizeof buffer);
    from = 0;
    to = count < 0 ? 0 : count;
  }
  return wanted < to - from ? wanted : to - from;
}

int read_input(void *target, size_t bytes) {
  for (size_t at = 0, count; at < bytes; at += count, from += count) {
    if (!(count = fill(bytes - at))) return 0;
    memcpy((char *)target + at, buffer + from, count);
  }
  return 1;
}

int receive_content(int fd) {
  for (int64_t left; read_input(&left, sizeof left);) {
    if (!left) return 0;
    if (left < 0) {
      off_t end = lseek(fd, -left, SEEK_CUR);
      if (end < 0 || ftruncate(fd, end)) return errno;
    }
    for (ssize_t count; left > 0; left -= count, from += count) {
      if (!(count = fill(left))) return EPIPE;
      if ((count = write(fd, buffer + from, count)) < 0) return errno;
    }
  }
  return EPIPE;
}
