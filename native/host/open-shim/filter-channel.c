/* Sends the requests of ../socket-requests.h, and waits for their responses. */
#define _GNU_SOURCE
#include "sockets.h"
#include <errno.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/* In several waits, so that the time in which both processes were frozen counts only once. */
enum { WAIT_MS = 1000, MAX_WAITS = 10 };

static int channel = -1;

static int wait_for(short events) {
  for (int waits = 0; waits < MAX_WAITS;) {
    int count = poll(&(struct pollfd){channel, events, 0}, 1, WAIT_MS);
    if (count > 0) return 1;
    if (!count || errno != EINTR) waits++;
  }
  return 0;
}

/* The newest connection wins: the earlier filter has ended, or does not respond. */
static void accept_filters(void) {
  while (getenv(FILTER_VARIABLE) && poll(&(struct pollfd){FILTER_FD, POLLIN, 0}, 1, 0) > 0) {
    int fd = syscall(SYS_accept4, FILTER_FD, 0, 0, SOCK_CLOEXEC | SOCK_NONBLOCK);
    if (fd < 0) return;
    if (channel >= 0) close(channel);
    channel = fd;
  }
}

static int send_request(const struct socket_request *request) {
  accept_filters();
  while (send(channel, request, sizeof *request, MSG_NOSIGNAL) < 0)
    if (errno != EAGAIN || !wait_for(POLLOUT)) return 0;
  return 1;
}

void notify_filter(struct socket_request request) {
  int error = errno;
  send_request(&request);
  errno = error;
}

int request_socket(struct socket_request request, int *is_relayed) {
  static uint32_t requests;
  request.number = ++requests;
  for (int is_sent = send_request(&request); is_sent && wait_for(POLLIN);) {
    struct socket_response response;
    int fd = -1;
    union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof fd)]; } control;
    struct msghdr message = {
      .msg_iov = &(struct iovec){&response, sizeof response}, .msg_iovlen = 1,
      .msg_control = &control, .msg_controllen = sizeof control,
    };
    if (recvmsg(channel, &message, MSG_CMSG_CLOEXEC) != sizeof response) break;
    if (message.msg_controllen) memcpy(&fd, CMSG_DATA(&control.header), sizeof fd);
    if (response.number == request.number) {
      if (fd < 0) errno = response.error ? response.error : EMFILE;
      *is_relayed = response.is_relayed;
      return fd;
    }
    /* The response to a request that was given up. */
    if (fd >= 0) close(fd);
  }
  errno = ENETDOWN;
  return -1;
}
