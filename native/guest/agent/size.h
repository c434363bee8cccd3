#ifndef SIZE_H
#define SIZE_H

#include "payload.h"

int set_size(struct reader);

#endif
