/*
 * Node.js cannot receive descriptors. For a socket to a child, the thread therefore connects to the
 * spawner, and writes a label: the request's id and the child's descriptor, in 4 bytes each,
 * little-endian. The child inherits the accepted end.
 */
#include "spawner.h"
#include <errno.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

enum { BACKLOG = 4096 };

static struct channel {
  int socket, has_label;
  struct { uint32_t id, fd; } label;
} channels[MAX_CHANNELS];
static int count, listener, daemon_pid;
/* Why a connection could not be accepted. The listener then stays readable, and is not polled. */
static int accept_error;

/*
 * An abstract socket needs no folder, and leaves nothing behind. Its name fills the address, because
 * some versions of Node.js pad a shorter name with zeros, and others do not.
 */
const char *listen_for_channels(void) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  static char name[sizeof address.sun_path] = "templatecenter-";
  size_t from = strlen(name), length = sizeof name - 1;
  if (getrandom(name + from, length - from, 0) < 0) return 0;
  for (size_t at = from; at < length; at++) name[at] = "0123456789abcdef"[name[at] & 15];
  memcpy(address.sun_path + 1, name, length);
  daemon_pid = getppid();
  listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (listener < 0 || bind(listener, (void *)&address, sizeof address)) return 0;
  return listen(listener, BACKLOG) ? 0 : name;
}

int poll_channels(struct pollfd polled[MAX_CHANNELS + 1]) {
  for (int at = 0; at < count; at++) polled[at] = (struct pollfd){channels[at].socket, 0, 0};
  polled[count] = (struct pollfd){listener, accept_error ? 0 : POLLIN, 0};
  return count + 1;
}

static void drop(int at) {
  close(channels[at].socket);
  channels[at] = channels[--count];
}

/* An abstract socket has no permissions, so every process can connect. */
static int is_from_daemon(int socket) {
  struct ucred peer;
  socklen_t size = sizeof peer;
  return !getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) && peer.pid == daemon_pid;
}

void update_channels(void) {
  struct pollfd polled[MAX_CHANNELS + 1];
  poll(polled, poll_channels(polled), 0);
  for (int at = count - 1; at >= 0; at--)
    if (polled[at].revents) drop(at);
  for (int socket; (socket = accept4(listener, 0, 0, SOCK_CLOEXEC)) >= 0;) {
    if (count < MAX_CHANNELS && is_from_daemon(socket)) channels[count++] = (struct channel){.socket = socket};
    else close(socket);
  }
  accept_error = errno == EAGAIN ? 0 : errno;
  for (struct channel *one = channels; one < channels + count; one++)
    if (!one->has_label)
      one->has_label = recv(one->socket, &one->label, sizeof one->label, MSG_DONTWAIT) == sizeof one->label;
}

int find_channel(uint32_t id, uint32_t fd) {
  for (struct channel *one = channels; one < channels + count; one++)
    if (one->has_label && one->label.id == id && one->label.fd == fd) return one->socket;
  errno = accept_error ? accept_error : ENOTCONN;
  return -1;
}

void close_channels(uint32_t id) {
  for (int at = count - 1; at >= 0; at--)
    if (channels[at].has_label && channels[at].label.id == id) drop(at);
}
