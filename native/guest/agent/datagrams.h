#ifndef DATAGRAMS_H
#define DATAGRAMS_H

#include <stdint.h>

/* The addresses and the port have the byte order of packets. */
struct inbound_route { uint32_t source, destination; };
int start_datagram_relay(uint16_t port, const struct inbound_route *routes, int count);

#endif
