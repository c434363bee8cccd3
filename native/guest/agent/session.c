/* Runs a session. Its locks and open files outlast a connection: the process of the mount's next
 * connection finds this process by an abstract socket, and hands the connection over. */
#define _GNU_SOURCE
#include "payload.h"
#include "protocol.h"
#include "session.h"
#include "timing.h"
#include <errno.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

/* A mount that has not come back after this time counts as dead. */
enum { GRACE_MS = 60000, BIND_ATTEMPTS = 3 };

struct server server;
struct session session;
struct fuse_request request;
uint8_t *out;

static _Alignas(8) uint8_t body[FRAME_BYTES];
static struct { struct fuse_response head; uint8_t body[FRAME_BYTES]; } response;
static int listener = -1, is_stopping;
/* The connection that was handed over, and its first request. */
static int next_connection = -1;
static struct opening { struct fuse_request head; struct session body; } opening;

static struct sockaddr_un to_address(const char *kind, uint64_t device, uint64_t number) {
  struct sockaddr_un address = {.sun_family = AF_UNIX};
  snprintf(address.sun_path + 1, sizeof address.sun_path - 1, "templatecenter-%s-%llx-%llx", kind,
           (unsigned long long)device, (unsigned long long)number);
  return address;
}

static int open_socket(struct sockaddr_un address, int type, int connects) {
  int fd = socket(AF_UNIX, type | SOCK_NONBLOCK, 0);
  struct sockaddr *name = (struct sockaddr *)&address;
  if (fd < 0 || !(connects ? connect(fd, name, sizeof address) : bind(fd, name, sizeof address))) return fd;
  return close(fd), -1;
}

/* Returns a descriptor that holds a name which only one process can have, or -1. */
int bind_name(const char *kind, uint64_t device, uint64_t number) {
  return open_socket(to_address(kind, device, number), SOCK_DGRAM, 0);
}

int is_name_bound(const char *kind, uint64_t device, uint64_t number) {
  int fd = open_socket(to_address(kind, device, number), SOCK_DGRAM, 1);
  return fd >= 0 && !close(fd);
}

int listen_for_session(void) {
  listener = open_socket(to_address("session", server.device, session.key), SOCK_SEQPACKET, 0);
  return listener < 0 || listen(listener, 8);
}

static int is_own_user(int peer) {
  struct ucred user;
  return !getsockopt(peer, SOL_SOCKET, SO_PEERCRED, &user, &(socklen_t){sizeof user}) && user.uid == geteuid();
}

/* Sends or receives `opening` with a connection. Returns that connection, or -1. Closes `peer`. */
static int pass_connection(int peer, int sends) {
  union { struct cmsghdr head; char bytes[CMSG_SPACE(sizeof(int))]; } control = {.bytes = {0}};
  struct iovec part = {&opening, sizeof opening};
  struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1, .msg_control = &control, .msg_controllen = sizeof control};
  int fd = CONNECTION;
  if (peer < 0) return -1;
  control.head = (struct cmsghdr){.cmsg_len = CMSG_LEN(sizeof fd), .cmsg_level = SOL_SOCKET, .cmsg_type = SCM_RIGHTS};
  memcpy(CMSG_DATA(&control.head), &fd, sizeof fd);
  ssize_t bytes = !is_own_user(peer) ? -1 : sends ? sendmsg(peer, &message, MSG_NOSIGNAL) : recvmsg(peer, &message, 0);
  memcpy(&fd, CMSG_DATA(&control.head), sizeof fd);
  close(peer);
  return bytes == sizeof opening && message.msg_controllen ? fd : -1;
}

/* Ends this process if another process has the session. That process may be about to end. */
static void find_session(struct session wanted) {
  /* A connection that may only read never reaches a session that writes. */
  session.key = (wanted.key & ~1ULL) | 2 | server.is_read_only;
  opening = (struct opening){request, wanted};
  for (int attempt = 0; attempt < BIND_ATTEMPTS && listen_for_session(); attempt++) {
    int peer = open_socket(to_address("session", server.device, session.key), SOCK_SEQPACKET, 1);
    if (pass_connection(peer, 1) >= 0) _exit(0);
  }
  if (server.device) load_session(wanted.last_unique);
}

static uint64_t create_id(void) {
  uint64_t id;
  if (getrandom(&id, sizeof id, 0) != sizeof id) _exit(1);
  return id | 1;
}

static int open_session(void) {
  struct session known;
  memcpy(&known, body, sizeof known);
  if (!session.key) find_session(known);
  if (server.device) delete_record();
  /* A host folder's changes do not depend on this process. */
  else session.history_id = known.history_id;
  if (!known.history_id || known.history_id != session.history_id || known.last_unique < session.last_unique) {
    session = (struct session){.key = session.key, .history_id = server.device ? create_id() : 1};
    keep_changes(0);
  }
  if (!known.locks_id || known.locks_id != session.locks_id) {
    release_mappings(), release_locks();
    session.locks_id = create_id();
  }
  out = mempcpy(out, &session, sizeof session);
  return 0;
}

/* Returns whether the connection is ready, and is still to be used. */
static int await(int events, int timeout_ms) {
  struct pollfd polled[] = {
    {events ? CONNECTION : -1, events, 0}, {listener, POLLIN, 0}, {server.device ? STOP : -1, POLLIN, 0},
  };
  for (;;) {
    if (poll(polled, 3, timeout_ms) < 0) continue;
    if ((is_stopping = polled[2].revents)) return 0;
    if (polled[1].revents && (next_connection = pass_connection(accept(listener, 0, 0), 0)) >= 0) return 0;
    if (polled[0].revents || !events) return polled[0].revents;
  }
}

static int transfer_all(void *start, size_t bytes, int event) {
  for (uint8_t *at = start; bytes;) {
    ssize_t done = event == POLLIN ? recv(CONNECTION, at, bytes, MSG_DONTWAIT)
                                   : send(CONNECTION, at, bytes, MSG_DONTWAIT | MSG_NOSIGNAL);
    if (done > 0) at += done, bytes -= done;
    else if (!done || errno != EAGAIN || !await(event, -1)) return -1;
  }
  return 0;
}

static int read_request(void) {
  if (next_connection >= 0) {
    dup2(next_connection, CONNECTION), close(next_connection);
    next_connection = -1;
    request = opening.head;
    request.bytes = sizeof opening;
    return memcpy(body, &opening.body, sizeof opening.body), 0;
  }
  if (!await(POLLIN, -1) || transfer_all(&request, sizeof request, POLLIN)) return -1;
  size_t bytes = request.bytes - sizeof request;
  return bytes > sizeof body || transfer_all(body, bytes, POLLIN);
}

static int serve_request(void) {
  if (request.opcode == OPEN_SESSION) return open_session();
  if (request.opcode == FUSE_DESTROY) {
    release_mappings(), release_locks();
    _exit(0);
  }
  if (request.unique > session.last_unique) session.last_unique = request.unique;
  return server.serve((struct reader){body, body + request.bytes - sizeof request});
}

static void serve_connection(void) {
  while (!read_request()) {
    if (!needs_response(request.opcode)) continue;
    out = response.body;
    int error = serve_request() ? errno : 0;
    size_t bytes = sizeof response.head + (error ? 0 : out - response.body);
    response.head = (struct fuse_response){bytes, -error, request.unique};
    if (transfer_all(&response, bytes, POLLOUT)) return;
  }
}

/* Returns when the session has nothing left that a process must hold. */
void run_session(int is_connected) {
  struct rlimit files;
  if (!getrlimit(RLIMIT_NOFILE, &files)) setrlimit(RLIMIT_NOFILE, &(struct rlimit){files.rlim_max, files.rlim_max});
  for (;; is_connected = 1) {
    if (is_connected) serve_connection();
    if (next_connection >= 0) continue;
    int is_stored = server.device && session.key;
    if (is_stored) save_session(1);
    /* Closes the connection, and keeps its number from other files. */
    dup2(PROC, CONNECTION);
    int has_files = server.has_open_files && server.has_open_files();
    if (listener < 0 || (!has_files && !has_locks() && !list_mappings(0, 0))) return;
    for (long end = now_ms() + GRACE_MS, left; !is_stopping && next_connection < 0 && (left = end - now_ms()) > 0;) {
      await(0, left);
    }
    /* The record says that the locks were held until this guest's end. */
    if (is_stopping) for (close(STOP);;) pause();
    if (next_connection >= 0) continue;
    if (is_stored) save_session(0);
    if (!has_files) return;
    /* Locks would keep others waiting. An open file keeps nobody waiting, and may be deleted. */
    release_mappings(), release_locks();
    session.locks_id = 0;
    while (!is_stopping && next_connection < 0) await(0, -1);
    if (next_connection < 0) return;
  }
}
