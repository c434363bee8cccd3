#ifndef NETWORKS_H
#define NETWORKS_H

#include "payload.h"
#include <poll.h>
#include <stddef.h>
#include <stdint.h>

enum { MAX_NETWORKS = 8 };
void set_networks(uint32_t id, struct reader);
void take_packet(const uint8_t *packet, size_t bytes);
int poll_networks(struct pollfd *);
void serve_networks(const struct pollfd *);

#endif
