#ifndef OPTIONS_H
#define OPTIONS_H

#include "payload.h"

int mount_for_host(struct reader);
int set_limits(struct reader);
int apply_limits(int has_group);

#endif
