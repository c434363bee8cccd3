/* The program that starts processes for one thread of the daemon. See main.c for its protocol. */
#define _GNU_SOURCE
#include <poll.h>
#include <stdint.h>

/* The spawner keeps the descriptors below MAX_FDS occupied, so that a child can overwrite them. */
enum { MAX_FDS = 8, CONTROL_FD = MAX_FDS };

struct request {
  uint32_t id;
  const char *cwd, *oom_score;
  int fd_count;
  char **fds, **environment, **arguments;
};

/* main.c: ends this process if the thread is gone. */
void report(const char *format, ...) __attribute__((format(printf, 1, 2)));

/* channels.c: the client has at most 64 connections that wait for their requests. */
enum { MAX_CHANNELS = 128 };
/* Returns a descriptor that refers to the socket's file, or -1 with errno. */
int listen_for_channels(char **folders);
/* Returns the daemon's first connection, or -1 if none comes in time. */
int accept_thread(void);
/* Fills in the listener and the waiting connections, and returns their number. */
int poll_channels(struct pollfd polled[MAX_CHANNELS + 1]);
/* Closes the connections that the client has given up, and accepts new ones. */
void update_channels(void);
/* Returns the connection for a descriptor of a request, or -1 with errno. */
int find_channel(uint32_t id, uint32_t fd);
void close_channels(uint32_t id);

/* refusals.c: returns a descriptor that is readable when `serve_refusals` has work, or -1. */
int open_refusals(void);
/* Returns the socket to which launchers send the listeners of their seccomp filters. */
int refusals_socket(void);
void serve_refusals(void);
void close_refusals(int pid);

/* call-names.c: returns 0 for an unknown system call. */
const char *call_name(uint32_t number);

/* child.c: reports the result. */
void start_child(const struct request *request);
