#include "../socket-requests.h"
#include <sys/socket.h>

#pragma GCC visibility push(hidden)

/* disk.c */
int is_disk_address(const struct sockaddr *address, socklen_t length);
int accept_disk_server(void);

/* filter-channel.c. Only libslirp's calls get there, and QEMU's main lock orders them. */
/* Returns the socket, or -1 with errno. */
int request_socket(struct socket_request request, int *is_relayed);
void notify_filter(struct socket_request request);

#pragma GCC visibility pop
