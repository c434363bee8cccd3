/*
 * How QEMU's preloaded library asks the network filter for sockets. QEMU inherits a listener, to which
 * each of its filters connects, so the requests still have a receiver when a filter is replaced.
 */
#ifndef SOCKET_REQUESTS_H
#define SOCKET_REQUESTS_H
#include <stdint.h>

/* Set when FILTER_FD is that listener. */
#define FILTER_VARIABLE "TEMPLATECENTER_FILTER"
enum { FILTER_FD = 12 };
/* A connection is known by its descriptor in QEMU, which is below this number. */
enum { MAX_CONNECTIONS = 4096 };

/* libslirp takes these for the host's name servers, and the filter puts the real servers in their place. */
#define PLACEHOLDER_RESOLVERS "nameserver 0.0.0.53\nnameserver fec0::3\n"
#define PLACEHOLDER_RESOLVER_V4 {[10] = 0xff, 0xff, 0, 0, 0, 53}

/* Only the first two kinds get a response. */
enum { CONNECT_REQUEST = 1, LISTEN_REQUEST, END_OUTPUT_REQUEST, CLOSE_REQUEST, RESET_REQUEST };

/* An IPv4 address is written as ::ffff:a.b.c.d. */
struct socket_request { uint32_t number, kind; uint16_t fd, port; uint8_t address[16]; };
/* Brings a descriptor unless it has an error. */
struct socket_response { uint32_t number; uint16_t error, is_relayed; };

#endif
