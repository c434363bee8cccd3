#ifndef HOLD_H
#define HOLD_H

#include "payload.h"
#include <stdint.h>

void request_hold(uint32_t id, struct reader);
void cancel_hold(void);
void serve_hold(void);

#endif
