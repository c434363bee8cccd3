#ifndef FOLDERS_H
#define FOLDERS_H

#include "payload.h"
#include <poll.h>
#include <stddef.h>
#include <stdint.h>

enum { MAX_FOLDERS = 64 };   /* 32 of clients, and 32 paths of served volumes */
void attach_folder(uint32_t id, struct reader);
void take_response(uint32_t id, const uint8_t *response, size_t bytes);
int poll_folders(struct pollfd *, int *timeout_ms);
void serve_folders(const struct pollfd *);
void close_folders(void);

#endif
