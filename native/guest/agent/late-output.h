#ifndef LATE_OUTPUT_H
#define LATE_OUTPUT_H

#include "streams.h"

void poll_late_output(struct stream *, int is_read, int *timeout_ms);
int has_reached_limit(const struct stream *, int is_errors);
int is_output_complete(struct stream *);

#endif
