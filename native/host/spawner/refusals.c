/*
 * Logs the system calls that a child's seccomp filter does not list, and refuses them. The launcher
 * sends its process id with two descriptors: the filter's listener and the log. Once the listener is
 * closed, the kernel refuses the calls with the same error, so no child depends on the spawner.
 */
#include "spawner.h"
#include "../architecture.h"
#include <errno.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* From linux/seccomp.h, which musl does not bring. */
struct notification { uint64_t id; uint32_t pid, flags, number, machine; uint64_t address, arguments[6]; };
struct response { uint64_t id; int64_t value; int32_t error; uint32_t flags; };
#define RECEIVE ((int)_IOWR('!', 0, struct notification))
#define RESPOND ((int)_IOWR('!', 1, struct response))

/* These limit the memory and the time that one child can take from the spawner. */
enum { MAX_LINES = 32, MAX_REFUSALS = 1000 };
enum { DESCRIPTION_BYTES = 48 };

static struct child {
  struct child *next;
  int pid, listener, log, refusals, lines;
  char (*logged)[DESCRIPTION_BYTES];
} *children;
static int events, pair[2];

static int watch(int fd, struct child *child) {
  return epoll_ctl(events, EPOLL_CTL_ADD, fd, &(struct epoll_event){EPOLLIN, {.ptr = child}});
}

int open_refusals(void) {
  if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC | SOCK_NONBLOCK, 0, pair)) return -1;
  return (events = epoll_create1(EPOLL_CLOEXEC)) < 0 || watch(pair[0], 0) ? -1 : events;
}

int refusals_socket(void) { return pair[1]; }

void close_refusals(int pid) {
  struct child **link = &children;
  while (*link && (*link)->pid != pid) link = &(*link)->next;
  struct child *child = *link;
  if (!child) return;
  *link = child->next;
  epoll_ctl(events, EPOLL_CTL_DEL, child->listener, 0);
  close(child->listener), close(child->log);
  free(child->logged), free(child);
}

static void add_child(void) {
  int pid, fds[2] = {-1, -1};
  union { struct cmsghdr header; char bytes[CMSG_SPACE(sizeof fds)]; } control;
  struct msghdr message = {
    .msg_iov = &(struct iovec){&pid, sizeof pid}, .msg_iovlen = 1,
    .msg_control = &control, .msg_controllen = sizeof control,
  };
  if (recvmsg(pair[0], &message, MSG_CMSG_CLOEXEC) != sizeof pid || !message.msg_controllen) return;
  /* A spawner that is short of descriptors gets fewer. */
  memcpy(fds, CMSG_DATA(&control.header), control.header.cmsg_len - CMSG_LEN(0));
  struct child *child = malloc(sizeof *child);
  if (!child) return close(fds[0]), (void)close(fds[1]);
  *child = (struct child){.next = children, .pid = pid, .listener = fds[0], .log = fds[1]};
  children = child;
  /* The child may have been reaped already. */
  if (child->log < 0 || kill(pid, 0) || watch(child->listener, child)) close_refusals(pid);
}

/* Names the call, with the arguments that select its operation. */
static void describe(const struct notification *call, char *text) {
#define PRINT(...) (void)snprintf(text, DESCRIPTION_BYTES, __VA_ARGS__)
  const char *name = call_name(call->number);
  unsigned first = call->arguments[0], second = call->arguments[1], third = call->arguments[2];
  if (call->machine != AUDIT_MACHINE) return PRINT("%u of another architecture", call->number);
  if (!name) return PRINT("%u", call->number);
  switch (call->number) {
  case SYS_prctl: case SYS_clone: return PRINT("%s 0x%x", name, first);
  case SYS_ioctl: case SYS_fcntl: case SYS_futex: return PRINT("%s 0x%x", name, second);
  case SYS_madvise: return PRINT("%s 0x%x", name, third);
  case SYS_setsockopt: case SYS_getsockopt: return PRINT("%s 0x%x 0x%x", name, second, third);
  default: return PRINT("%s", name);
  }
}

static void log_once(struct child *child, const struct notification *call) {
  if (!child->logged && !(child->logged = malloc(MAX_LINES * sizeof *child->logged))) return;
  char *text = child->logged[child->lines];
  describe(call, text);
  for (int at = 0; at < child->lines; at++)
    if (!strcmp(child->logged[at], text)) return;
  child->lines++;
  dprintf(child->log, "seccomp: refused the system call %s\n", text);
}

static void refuse(struct child *child) {
  struct notification call = {0};
  if (!ioctl(child->listener, RECEIVE, &call)) {
    /* Before the response, so that the log has the line when the child fails. */
    log_once(child, &call);
    ioctl(child->listener, RESPOND, &(struct response){.id = call.id, .error = -ENOSYS});
  }
  if (++child->refusals < MAX_REFUSALS && child->lines < MAX_LINES) return;
  dprintf(child->log, "seccomp: further refusals are not logged\n");
  close_refusals(child->pid);
}

void serve_refusals(void) {
  struct epoll_event event;
  if (epoll_wait(events, &event, 1, 0) != 1) return;
  struct child *child = event.data.ptr;
  if (!child) add_child();
  else if (event.events & EPOLLIN) refuse(child);
  else close_refusals(child->pid);
}
