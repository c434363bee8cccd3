/* Reads the payload of a frame. */
#define _GNU_SOURCE
#include "payload.h"
#include <string.h>

uint32_t read_u32(struct reader *from) {
  uint32_t number = 0;
  if (from->end - from->at < 4) from->at = from->end;
  else memcpy(&number, from->at, 4), from->at += 4;
  return number;
}

uint64_t read_u64(struct reader *from) {
  uint64_t low = read_u32(from);
  return low | (uint64_t)read_u32(from) << 32;
}

char *read_text(struct reader *from) {
  uint8_t *end = memchr(from->at, 0, from->end - from->at);
  if (!end) return from->at = from->end, "";
  char *text = (char *)from->at;
  from->at = end + 1;
  return text;
}
