/* The sockets that the filter opens on the host. */
#ifndef SOCKETS_H
#define SOCKETS_H

#include "netfilter.h"
#include <netinet/in.h>
#include <sys/epoll.h>
#include <sys/socket.h>

/* QEMU shares some of the sockets, and could make them block. */
enum { AT_ONCE = MSG_DONTWAIT | MSG_NOSIGNAL };

/* sockets.c. Those that open a socket return -1 with errno. */
union socket_address { struct sockaddr any; struct sockaddr_in v4; struct sockaddr_in6 v6; };
union socket_address to_socket_address(const struct endpoint *);
struct endpoint to_endpoint(const union socket_address *);
void set_option(int fd, int level, int name, int value);
/* Closes the socket, keeps errno, and returns -1. */
int abandon(int fd);
/* Returns without waiting for the connection. */
int open_stream(const struct endpoint *server);
int open_listener(uint16_t port);
/* The guest has `others` sockets of this kind already. */
int open_datagram_socket(const uint8_t *address, int protocol, int others);
/* Ends the connection for everybody who has a descriptor of it. */
void reset_stream(int fd);
enum failure to_failure(int error);

/* Is the first member of whatever waits for a socket. */
struct watcher { void (*on_ready)(struct watcher *, uint32_t events); };
/* Datagrams are read only while the guest can take them, so they have an epoll instance of their own. */
enum { DATAGRAMS, STREAMS, POLLERS };
extern int pollers[POLLERS];
int open_pollers(void);
int watch(int poller, int operation, int fd, uint32_t events, struct watcher *);
/* Serves one socket, and returns 0 if none was ready. */
int serve_ready(int poller);

/* proxy.c */
enum { PREAMBLE_BYTES = 39 };
/* The caller sends the preamble before any byte of the guest. */
int connect_to_proxy(const struct endpoint *destination, uint8_t preamble[PREAMBLE_BYTES]);

/* relay.c */
struct relay_options {
  int server;
  struct endpoint dialled;
  enum check check;
  const uint8_t *preamble;
  size_t preamble_bytes;
  /* Called when the relay has finished or failed. It must call `close_relay`. */
  void (*on_end)(void *owner);
  void *owner;
};
/* Returns 0 with errno. `passed` is for QEMU, and stays the relay's. The server's socket stays the caller's. */
struct relay *open_relay(const struct relay_options *, int *passed);
/* QEMU has written its last byte. With `is_closed` it also reads no more. */
void end_relay_input(struct relay *, int is_closed);
int is_relay_allowed(const struct relay *);
/* Resets both sides unless the relay has finished. */
void close_relay(struct relay *);

/* connections.c. A connection's number is its descriptor in QEMU. */
/* Returns the descriptor for QEMU, which stays the connection's, or -1 with errno. */
int open_connection(int number, const uint8_t *address, uint16_t port, uint16_t *is_relayed);
void end_output(int number);
void close_connection(int number);
void reset_connection(int number);
void close_connections(void);

/* broker.c */
extern int broker_fd;
/* Connects to the listener that QEMU has inherited, if there is one. */
void open_broker(const char *path);
/* Returns 0 when QEMU has ended, or has broken the protocol. */
int serve_requests(void);

#endif
