/* Lets the host serve one port of the guest's loopback. */
#define _GNU_SOURCE
#include "accept.h"
#include "environment.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include "streams.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <unistd.h>

/* Stays open between the host's requests, so that connections wait in its queue. */
static int listener = -1;
static uint16_t listener_port;

/* Returns the error number. */
static int listen_on(uint16_t port) {
  /* Outside of a guest, the port would be one of the host. */
  if (!is_in_guest) return ENOTSUP;
  if (listener >= 0) return port == listener_port ? 0 : EBUSY;
  struct sockaddr_in address = {AF_INET, htons(port), {htonl(INADDR_LOOPBACK)}, {0}};
  int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (fd < 0 || bind(fd, (struct sockaddr *)&address, sizeof address) || listen(fd, SOMAXCONN)) {
    int error = errno;
    if (fd >= 0) close(fd);
    return error;
  }
  listener = fd;
  listener_port = port;
  return 0;
}

/* The stream becomes the next connection to the port. */
void await_connection(uint32_t id, struct reader from) {
  int error = listen_on(read_u32(&from));
  struct stream *one = error ? 0 : add_stream(id, ACCEPT_STREAM);
  if (one) one->output = fcntl(listener, F_DUPFD_CLOEXEC, 0);
  else send_number(DONE, id, error ? error : ENOMEM);
}

void accept_connection(struct stream *one) {
  int fd = accept4(one->output, 0, 0, SOCK_CLOEXEC | SOCK_NONBLOCK);
  if (fd < 0 && (errno == EAGAIN || errno == EINTR || errno == ECONNABORTED)) return;
  if (fd < 0) {
    send_number(DONE, one->id, errno);
    remove_stream(one);
    return;
  }
  close(one->output);
  one->kind = SOCKET_STREAM;
  one->input = one->output = fd;
  send_frame(STARTED, one->id, 0, 0);
}
