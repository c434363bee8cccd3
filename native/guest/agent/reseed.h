#ifndef RESEED_H
#define RESEED_H

#include "payload.h"
#include <stdint.h>

/* A payload of RENEW has its time and entropy within RENEW_ENTROPY_END bytes. */
enum { MAX_ENTROPY_BYTES = 256, RENEW_ENTROPY_END = 20 + MAX_ENTROPY_BYTES };
void open_random(void);
/* Reads a payload of RENEW up to the end of its entropy. */
void reseed(struct reader *);
void renew(struct reader);
void tell_time(uint32_t id);
void adjust_clock(struct reader);

#endif
