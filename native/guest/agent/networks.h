#ifndef NETWORKS_H
#define NETWORKS_H

#include "payload.h"
#include <poll.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

enum { MAX_NETWORKS = 8 };
void set_networks(uint32_t id, struct reader);
void take_packet(const uint8_t *packet, size_t bytes);
int poll_networks(struct pollfd *);
void serve_networks(const struct pollfd *);
/* Removes the next packet that the guest has sent to a private network, and reads its start. */
ssize_t take_waiting_packet(void *to, size_t room);

#endif
