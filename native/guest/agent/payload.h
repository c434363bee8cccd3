#ifndef PAYLOAD_H
#define PAYLOAD_H

#include <stdint.h>

/* Reading past its end gives zeros and empty texts. */
struct reader { uint8_t *at, *end; };
uint32_t read_u32(struct reader *);
uint64_t read_u64(struct reader *);
char *read_text(struct reader *);

#endif
