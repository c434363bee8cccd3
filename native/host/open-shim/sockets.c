/*
 * QEMU may not create, bind or connect sockets. Here `socket` only reserves a descriptor, and `connect`
 * or `bind` replaces that placeholder by a socket from the network filter or the disk server.
 */
#define _GNU_SOURCE
#include "sockets.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <poll.h>
#include <string.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { OTHER, PLACEHOLDER, CONNECTION, RELAYED_CONNECTION };
static uint8_t kinds[MAX_CONNECTIONS], has_output_ended[MAX_CONNECTIONS];

static int kind_of(int fd) { return fd >= 0 && fd < MAX_CONNECTIONS ? kinds[fd] : OTHER; }

/* Half of the descriptors stay free for the files with which QEMU saves the guest. */
static int is_within_limit(int fd) {
  struct rlimit files;
  if (fd >= MAX_CONNECTIONS) return 0;
  return syscall(SYS_prlimit64, 0, RLIMIT_NOFILE, 0, &files) || fd < files.rlim_cur / 2;
}

int socket(int domain, int type, int protocol) {
  int is_stream = (type & ~(SOCK_CLOEXEC | SOCK_NONBLOCK)) == SOCK_STREAM;
  int is_tcp = (domain == AF_INET || domain == AF_INET6) && (!protocol || protocol == IPPROTO_TCP);
  if (!is_stream || (!is_tcp && domain != AF_UNIX)) return errno = EPERM, -1;
  int fd = syscall(SYS_eventfd2, 0, O_CLOEXEC);
  if (fd < 0 || !is_tcp) return fd;
  if (!is_within_limit(fd)) return close(fd), errno = EMFILE, -1;
  kinds[fd] = PLACEHOLDER;
  return fd;
}

static int replace(int placeholder, int real) {
  if (real < 0) return -1;
  int result = syscall(SYS_dup3, real, placeholder, O_CLOEXEC);
  close(real);
  return result < 0 ? -1 : 0;
}

static int replace_from_filter(int fd, int kind, const struct sockaddr *address, int *is_relayed) {
  const struct sockaddr_in *v4 = (const void *)address;
  const struct sockaddr_in6 *v6 = (const void *)address;
  struct socket_request request = {.kind = kind, .fd = fd, .address = {[10] = 0xff, 0xff}};
  if (address->sa_family == AF_INET) memcpy(request.address + 12, &v4->sin_addr, 4);
  else if (address->sa_family == AF_INET6) memcpy(request.address, &v6->sin6_addr, 16);
  else return errno = EAFNOSUPPORT, -1;
  request.port = ntohs(v4->sin_port);
  return replace(fd, request_socket(request, is_relayed));
}

/* As for a socket that does not block, the connection is established when it becomes writable. */
int connect(int fd, const struct sockaddr *address, socklen_t length) {
  int is_relayed;
  if (is_disk_address(address, length)) return replace(fd, accept_disk_server());
  if (kind_of(fd) != PLACEHOLDER) return errno = EPERM, -1;
  kinds[fd] = CONNECTION, has_output_ended[fd] = 0;
  if (replace_from_filter(fd, CONNECT_REQUEST, address, &is_relayed)) return -1;
  if (is_relayed) kinds[fd] = RELAYED_CONNECTION;
  return errno = EINPROGRESS, -1;
}

int bind(int fd, const struct sockaddr *address, socklen_t length) {
  (void)length;
  if (kind_of(fd) != PLACEHOLDER) return errno = EPERM, -1;
  kinds[fd] = OTHER;
  return replace_from_filter(fd, LISTEN_REQUEST, address, &(int){0});
}

/* QEMU's listeners arrive listening. */
int listen(int fd, int backlog) {
  int is_listening = 0;
  (void)backlog;
  getsockopt(fd, SOL_SOCKET, SO_ACCEPTCONN, &is_listening, &(socklen_t){sizeof is_listening});
  return is_listening ? 0 : (errno = EPERM, -1);
}

/* The filter sets the options of the sockets that it makes. */
int setsockopt(int fd, int level, int name, const void *value, socklen_t length) {
  return kind_of(fd) == OTHER ? syscall(SYS_setsockopt, fd, level, name, value, length) : 0;
}

/* A Unix socket has no reset, so a relay that hangs up counts as one; see netfilter/relay.c. */
ssize_t recv(int fd, void *data, size_t bytes, int flags) {
  ssize_t count = recvfrom(fd, data, bytes, flags, NULL, NULL);
  if (count || kind_of(fd) != RELAYED_CONNECTION) return count;
  return poll(&(struct pollfd){fd, 0, 0}, 1, 0) > 0 ? (errno = ECONNRESET, -1) : 0;
}

/* A Unix socket that is shut down in both directions would look as if the relay had hung up. */
int shutdown(int fd, int how) {
  if (kind_of(fd) >= CONNECTION && how != SHUT_RD) has_output_ended[fd] = 1;
  if (kind_of(fd) != RELAYED_CONNECTION) return syscall(SYS_shutdown, fd, how);
  if (how != SHUT_RD) notify_filter((struct socket_request){.kind = END_OUTPUT_REQUEST, .fd = fd});
  return 0;
}

/*
 * The filter keeps a descriptor of each connection, with which it ends those that new rules deny.
 * libslirp shuts a socket down for the guest's FIN, and only closes it for the guest's reset.
 */
int close(int fd) {
  int kind = kind_of(fd);
  if (kind != OTHER) kinds[fd] = OTHER;
  if (kind >= CONNECTION)
    notify_filter((struct socket_request){.kind = has_output_ended[fd] ? CLOSE_REQUEST : RESET_REQUEST, .fd = fd});
  return syscall(SYS_close, fd);
}
