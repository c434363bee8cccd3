#ifndef SOCKETS_H
#define SOCKETS_H

#include <stdint.h>

struct sockaddr;
/* Returns a socket that may still be connecting, or -1. With the source 0, the kernel chooses. */
int connect_socket(int type, uint32_t source, const struct sockaddr *to);

#endif
