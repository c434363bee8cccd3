#ifndef EXPORT_H
#define EXPORT_H

#include "payload.h"
#include <stdint.h>

void export_folder(uint32_t id, struct reader);
void stop_exports(void);

#endif
