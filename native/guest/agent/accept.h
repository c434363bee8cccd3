#ifndef ACCEPT_H
#define ACCEPT_H

#include "payload.h"
#include "streams.h"
#include <stdint.h>

void await_connection(uint32_t id, struct reader);
void accept_connection(struct stream *);

#endif
