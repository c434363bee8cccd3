#ifndef FOLDER_MOUNT_H
#define FOLDER_MOUNT_H

#include "payload.h"
#include <stdint.h>

enum { IS_FILE = 1, IS_READ_ONLY = 2, IS_VOLUME = 4, CHECKS_PERMISSIONS = 8, HAS_SUBPATH = 16 };
int leads_to_mount(const char *name);
int mount_folder(struct reader, int device, int report, int notices, uint64_t *mount_device);

#endif
