/*
 * Node.js cannot receive descriptors. For a socket to a child, the thread therefore connects to the
 * spawner, and writes a label: the request's id and the child's descriptor, in 4 bytes each,
 * little-endian. The child inherits the accepted end.
 */
#include "spawner.h"
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <sys/random.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/un.h>
#include <unistd.h>

enum { BACKLOG = 4096, NAME_DIGITS = 32, CONNECT_LIMIT_MS = 60000 };

static struct channel {
  int socket, has_label;
  struct { uint32_t id, fd; } label;
} channels[MAX_CHANNELS];
static int count, listener, daemon_pid;
/* Why a connection could not be accepted. The listener then stays readable, and is not polled. */
static int accept_error;

/*
 * The socket has a name only for a moment, and only its owner may connect: every user could fill the
 * backlog of an abstract socket. The thread reaches it through this process's folder in /proc.
 */
int listen_for_channels(char **folders) {
  struct sockaddr_un address = {AF_UNIX, ".templatecenter-"};
  char *name = address.sun_path, *digits = name + strlen(name);
  if (getrandom(digits, NAME_DIGITS, 0) < 0) return -1;
  for (int at = 0; at < NAME_DIGITS; at++) digits[at] = "0123456789abcdef"[digits[at] & 15];
  daemon_pid = getppid();
  listener = socket(AF_UNIX, SOCK_STREAM | SOCK_CLOEXEC | SOCK_NONBLOCK, 0);
  if (listener < 0) return -1;
  mode_t mask = umask(077);
  errno = EINVAL;
  while (*folders && (chdir(*folders) || bind(listener, (void *)&address, sizeof address))) folders++;
  umask(mask);
  if (!*folders) return -1;
  int file = open(name, O_PATH | O_CLOEXEC);
  return unlink(name) || chdir("/") || listen(listener, BACKLOG) ? -1 : file;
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

/* Other processes of the same user can connect too. */
static int is_from_daemon(int socket) {
  struct ucred peer;
  socklen_t size = sizeof peer;
  return !getsockopt(socket, SOL_SOCKET, SO_PEERCRED, &peer, &size) && peer.pid == daemon_pid;
}

int accept_thread(void) {
  while (poll(&(struct pollfd){listener, POLLIN, 0}, 1, CONNECT_LIMIT_MS) > 0) {
    int socket = accept4(listener, 0, 0, SOCK_CLOEXEC);
    if (socket < 0 || is_from_daemon(socket)) return socket;
    close(socket);
  }
  return -1;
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
