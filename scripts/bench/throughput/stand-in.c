/*
 * Takes the place of a restored QEMU, so that one host can run thousands of sandboxes. It responds
 * as QEMU's monitor and as the guest's agent do, runs nothing, and ends with the daemon.
 * Every other command line goes to the program REAL_QEMU.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <poll.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

/* As in src/runtime/qemu/command.ts. */
enum { QMP_FD = 4, QMP_LISTENER = 7, AGENT_LISTENER = 8 };
/* As in src/runtime/agent/frames.ts and guest-commands.ts. */
enum { HELLO = 1, RENEW, START, INPUT_END = 5, FORGET, OPEN = 10, DIAL, FILE_WORK, CLOCK = 14 };
enum { ENTER_ROOT = 18, MOUNT, LIMIT };
enum { WELCOME = 32, LISTED = 34, STARTED, EXITED = 39, DONE, TIME = 42 };
enum { PROTOCOL = 4, HEAD_BYTES = 12, FRAME_BYTES = 65536 };
enum { FOR_WRITING = 1, IS_MAIN = 4, IS_COMMAND = 32 };
static const char mark[] = "\x9c\x1b\xe4" "agent\x8f\x02\xd7link\xf3";
/* A list of words in a frame. */
static const char only_true[] = "\1\0\0\0true";
enum { MARK_BYTES = sizeof mark - 1 };

struct channel {
  int fd;
  size_t length;
  char bytes[2 * FRAME_BYTES];
  /* Returns the number of bytes that it has handled, 0 if more must arrive. */
  size_t (*handle)(int fd, char *bytes, size_t length);
};

static size_t handle_command(int fd, char *line, size_t length) {
  static int is_running;
  char *end = memchr(line, '\n', length);
  if (!end) return 0;
  *end = 0;
  const char *result = "{}";
  if (strstr(line, ":\"cont\"")) is_running = 1;
  else if (strstr(line, ":\"stop\"")) is_running = 0;
  else if (strstr(line, ":\"human-monitor-command\"")) result = "\"\"";
  else if (strstr(line, ":\"add-fd\"")) result = "{\"fdset-id\":0}";
  else if (strstr(line, ":\"query-chardev\"")) result = "[]";
  else if (strstr(line, ":\"query-block\""))
    result = "[{\"qdev\":\"root\",\"inserted\":{\"node-name\":\"disk\"}}]";
  else if (strstr(line, ":\"query-status\""))
    result = is_running ? "{\"running\":true,\"status\":\"running\"}"
                        : "{\"running\":false,\"status\":\"paused\"}";
  /* The id is the command's last field. */
  dprintf(fd, "{\"return\":%s,\"id\":%d}\n", result, atoi(strrchr(line, ':') + 1));
  if (strstr(line, ":\"migrate-incoming\""))
    dprintf(fd, "{\"event\":\"MIGRATION\",\"data\":{\"status\":\"completed\"}}\n");
  return end - line + 1;
}

static void respond(int fd, uint32_t type, uint32_t stream, const void *payload, uint32_t length) {
  uint32_t frame[8] = {length, type, stream};
  memcpy(frame + 3, payload, length);
  write(fd, frame, HEAD_BYTES + length);
}

static void finish(int fd, uint32_t type, uint32_t stream, uint32_t error) {
  respond(fd, type, stream, (uint32_t[]){error, 0}, 8);
}

/* The guest has no files and no servers, and accepts every change. Its main command never ends,
 * unless that is `true`. */
static size_t handle_frame(int fd, char *bytes, size_t length) {
  if (length >= MARK_BYTES && !memcmp(bytes, mark, MARK_BYTES)) return MARK_BYTES;
  static uint32_t main_process;
  uint32_t words[5] = {0};
  memcpy(words, bytes, length < sizeof words ? length : sizeof words);
  if (length < HEAD_BYTES || length - HEAD_BYTES < words[0]) return 0;
  uint32_t stream = words[2], flags = words[3];
  struct timespec now;
  switch (words[1]) {
  case HELLO:
    write(fd, mark, MARK_BYTES);
    respond(fd, WELCOME, 0, (uint32_t[]){words[3], words[4], PROTOCOL}, 12);
    respond(fd, LISTED, 0, "", 0);
    break;
  case CLOCK:
    clock_gettime(CLOCK_REALTIME, &now);
    respond(fd, TIME, stream, (int64_t[]){now.tv_sec, now.tv_nsec}, 16);
    break;
  case START:
    respond(fd, STARTED, stream, &stream, 4);
    if (flags & IS_MAIN) main_process = stream;
    else if (!(flags & IS_COMMAND)) finish(fd, EXITED, stream, 0);
    else if (memmem(bytes, HEAD_BYTES + words[0], only_true, sizeof only_true)) {
      finish(fd, EXITED, stream, 0);
      finish(fd, EXITED, main_process, 0);
    }
    break;
  case FORGET:
    /* The host has confirmed the end of the main process, so the guest powers off. */
    if (stream != main_process) break;
    dprintf(QMP_FD, "{\"event\":\"SHUTDOWN\",\"data\":{\"guest\":true}}\n");
    exit(0);
  case OPEN:
    if (flags & FOR_WRITING) respond(fd, STARTED, stream, (uint64_t[]){0}, 8);
    else finish(fd, DONE, stream, ENOENT);
    break;
  case DIAL: finish(fd, DONE, stream, ECONNREFUSED); break;
  case RENEW: case FILE_WORK: case ENTER_ROOT: case MOUNT: case LIMIT: case INPUT_END:
    finish(fd, DONE, stream, 0);
  }
  return HEAD_BYTES + words[0];
}

static void receive(struct channel *one) {
  ssize_t count = read(one->fd, one->bytes + one->length, sizeof one->bytes - one->length);
  if (count <= 0) {
    if (one->fd == QMP_FD) exit(0);
    close(one->fd);
    one->fd = -1;
    return;
  }
  one->length += count;
  for (size_t taken; (taken = one->handle(one->fd, one->bytes, one->length));)
    memmove(one->bytes, one->bytes + taken, one->length -= taken);
}

static void take_connection(struct channel *one, int listener) {
  close(one->fd);
  one->fd = accept(listener, 0, 0);
  one->length = 0;
}

int main(int count, char **words) {
  int is_restore = 0;
  for (int at = 1; at < count; at++) is_restore |= !strcmp(words[at], "-incoming");
  if (!is_restore) {
    words[0] = REAL_QEMU;
    execv(REAL_QEMU, words);
    perror(REAL_QEMU);
    return 1;
  }
  signal(SIGPIPE, SIG_IGN);
  static struct channel monitor, second, agent;
  monitor.fd = QMP_FD, second.fd = agent.fd = -1;
  monitor.handle = second.handle = handle_command, agent.handle = handle_frame;
  for (;;) {
    struct pollfd polled[] = {{monitor.fd, POLLIN, 0}, {second.fd, POLLIN, 0}, {agent.fd, POLLIN, 0},
                              {QMP_LISTENER, POLLIN, 0}, {AGENT_LISTENER, POLLIN, 0}};
    if (poll(polled, 5, -1) < 0) continue;
    if (polled[0].revents) receive(&monitor);
    if (polled[1].revents) receive(&second);
    if (polled[2].revents) receive(&agent);
    if (polled[3].revents) take_connection(&second, QMP_LISTENER);
    if (polled[4].revents) take_connection(&agent, AGENT_LISTENER);
  }
}
