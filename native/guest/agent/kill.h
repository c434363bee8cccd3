#ifndef KILL_H
#define KILL_H

#include "streams.h"
#include <stdint.h>

int choose_tag(void);
void set_tag(int tag);
void kill_command(struct stream *);
void note_ended_command(const struct stream *);
void kill_leftovers(uint32_t seen_pid);
void enforce_timeouts(int *timeout_ms);
void advance_timeouts(long host_ms);

#endif
