#ifndef PORTS_H
#define PORTS_H

#include "payload.h"
#include <stdint.h>

void dial(uint32_t id, struct reader);

#endif
