/* A confined QEMU cannot create Unix sockets, so it gets those that it needs ready-made. */
#include "launcher.h"
#include <errno.h>
#include <fcntl.h>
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

/* Node.js cannot send descriptors. The one byte of data is a blank, which QMP skips. */
static void send_descriptor(int fd, int channel) {
  union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof fd)]; } control = {
    .header = {.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS},
  };
  memcpy(CMSG_DATA(&control.header), &fd, sizeof fd);
  struct iovec blank = {" ", 1};
  struct msghdr message = {
    .msg_iov = &blank, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control,
  };
  if (sendmsg(channel, &message, MSG_NOSIGNAL) != 1) fail("the control channel");
}

void send_connection(const char *name, int channel) {
  struct sockaddr_un address = to_address(name);
  int fd = socket(AF_UNIX, SOCK_STREAM, 0);
  if (fd < 0 || connect(fd, (void *)&address, sizeof address)) fail(name);
  send_descriptor(fd, channel);
}

void send_file(const char *path, int channel) {
  int fd = open(path, O_RDONLY);
  if (fd < 0) fail(path);
  send_descriptor(fd, channel);
}
