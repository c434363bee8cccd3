#ifndef FILES_H
#define FILES_H

#include "payload.h"
#include <stdint.h>

void open_file(uint32_t id, struct reader);
void file_work(uint32_t id, struct reader);
void watch(uint32_t id, struct reader);

#endif
