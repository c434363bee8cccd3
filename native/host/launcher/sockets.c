/* A confined QEMU cannot create Unix sockets, so it gets those that it needs ready-made. */
#include "launcher.h"
#include <errno.h>
#include <poll.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

static struct sockaddr_un to_address(const char *name) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  if (strlen(name) >= sizeof address.sun_path) errno = ENAMETOOLONG, fail(name);
  strcpy(address.sun_path, name);
  return address;
}

int listen_at(const char *name) {
  struct sockaddr_un address = to_address(name);
  int fd = socket(AF_UNIX, SOCK_STREAM, 0);
  unlink(name);
  if (fd < 0 || bind(fd, (void *)&address, sizeof address) || listen(fd, 4)) fail(name);
  return fd;
}

int send_descriptors(int channel, const int *fds, int count, void *data, size_t bytes) {
  size_t size = count * sizeof *fds;
  union { struct cmsghdr header; char bytes[CMSG_SPACE(2 * sizeof *fds)]; } control = {
    .header = {.cmsg_len = CMSG_LEN(size), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS},
  };
  memcpy(CMSG_DATA(&control.header), fds, size);
  struct msghdr message = {
    .msg_iov = &(struct iovec){data, bytes}, .msg_iovlen = 1,
    .msg_control = &control, .msg_controllen = CMSG_SPACE(size),
  };
  return sendmsg(channel, &message, MSG_NOSIGNAL) == bytes;
}

int connect_to(const char *name) {
  struct sockaddr_un address = to_address(name);
  int fd = socket(AF_UNIX, SOCK_STREAM, 0);
  if (fd < 0 || connect(fd, (void *)&address, sizeof address)) fail(name);
  return fd;
}

/* Returns 0 at the end of the input. What the other side no longer takes is discarded. */
static int copy(int from, int to) {
  char bytes[4096];
  ssize_t count = read(from, bytes, sizeof bytes);
  if (count > 0) send(to, bytes, count, MSG_NOSIGNAL);
  return count > 0;
}

/* Lets QEMU close first: a failed write would close its monitor in one thread while another reads. */
void relay(const char *name, int file, int channel) {
  int monitor = connect_to(name);
  /* The process that works in a guest's folder is its QEMU. */
  if (chdir("/")) fail("/");
  /* Node.js cannot send descriptors. The one byte of data is a blank, which QMP skips. */
  if (!send_descriptors(monitor, &file, 1, " ", 1)) fail("the control channel");
  close(file);
  struct pollfd polled[] = {{monitor, POLLIN, 0}, {channel, POLLIN, 0}};
  for (;;) {
    if (poll(polled, 2, -1) < 0) fail("poll");
    if (polled[0].revents && !copy(monitor, channel)) return;
    if (polled[1].revents && !copy(channel, monitor)) shutdown(monitor, SHUT_WR), polled[1].fd = -1;
  }
}
