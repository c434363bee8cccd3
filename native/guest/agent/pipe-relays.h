#ifndef PIPE_RELAYS_H
#define PIPE_RELAYS_H

#include "streams.h"

void add_relays(struct stream *);
int relays_are_done(struct stream *);

#endif
