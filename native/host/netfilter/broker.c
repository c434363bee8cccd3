/* Serves QEMU's requests for sockets (../socket-requests.h). QEMU is trusted no more than its guest. */
#include "../socket-requests.h"
#include "sockets.h"
#include <errno.h>
#include <string.h>
#include <sys/un.h>
#include <unistd.h>

enum { MAX_GRANTS = 1024, REQUESTS_PER_TURN = 64 };

int broker_fd = -1, is_broker;
/* Without them, QEMU could take a port that a client of another sandbox or of the daemon will use. */
static uint16_t grants[MAX_GRANTS];
static int grant_count;

void open_broker(const char *path) {
  struct sockaddr_un at = {.sun_family = AF_UNIX};
  strcpy(at.sun_path, path);
  int fd = socket(AF_UNIX, SOCK_SEQPACKET | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  broker_fd = connect(fd, (void *)&at, sizeof at) ? abandon(fd) : fd;
  is_broker = broker_fd >= 0;
}

void grant_listener(uint16_t port) {
  if (grant_count < MAX_GRANTS) grants[grant_count++] = port;
}

static int open_granted_listener(const struct socket_request *request) {
  for (int at = 0; at < grant_count; at++) {
    if (grants[at] != request->port || memcmp(request->address, loopbacks[0], 16)) continue;
    grants[at] = grants[--grant_count];
    return open_listener(request->port);
  }
  return errno = EACCES, -1;
}

static void respond(struct socket_response *response, int fd) {
  union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof fd)]; } control = {
    .header = {.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS},
  };
  memcpy(CMSG_DATA(&control.header), &fd, sizeof fd);
  struct msghdr message = {
    .msg_iov = &(struct iovec){response, sizeof *response}, .msg_iovlen = 1,
    .msg_control = &control, .msg_controllen = sizeof control,
  };
  if (fd >= 0 && sendmsg(broker_fd, &message, AT_ONCE) > 0) return;
  response->error = errno;
  send(broker_fd, response, sizeof *response, AT_ONCE);
}

static int serve_request(const struct socket_request *request) {
  static const uint8_t placeholder[16] = PLACEHOLDER_RESOLVER_V4;
  struct socket_response response = {.number = request->number};
  if (request->fd >= MAX_CONNECTIONS) return 0;
  if (request->kind == CONNECT_REQUEST) {
    const uint8_t *address = memcmp(request->address, placeholder, 16) ? request->address : forwarded_servers[0];
    respond(&response, open_connection(request->fd, address, request->port, &response.is_relayed));
  } else if (request->kind == LISTEN_REQUEST) {
    int listener = open_granted_listener(request);
    respond(&response, listener);
    /* The port must be free as soon as QEMU closes it. */
    if (listener >= 0) close(listener);
  } else if (request->kind == END_OUTPUT_REQUEST) end_output(request->fd);
  else if (request->kind == CLOSE_REQUEST) close_connection(request->fd);
  else if (request->kind == RESET_REQUEST) reset_connection(request->fd);
  else return 0;
  return 1;
}

int serve_requests(void) {
  for (int served = 0; served < REQUESTS_PER_TURN; served++) {
    struct socket_request request;
    ssize_t count = recv(broker_fd, &request, sizeof request, MSG_DONTWAIT | MSG_TRUNC);
    if (count < 0 && errno == EAGAIN) break;
    if (count != sizeof request || !serve_request(&request)) return 0;
  }
  return 1;
}
