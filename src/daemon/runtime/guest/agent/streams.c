/* Streams: the bytes of processes, files and sockets, each as fast as the host takes them. */
#define _GNU_SOURCE
#include "agent.h"
#include <errno.h>
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

/* The host sends at most this much input that was not taken yet. */
enum { INPUT_BYTES = 524288, PART_BYTES = 32768 };

struct stream *streams;

void unblock(int fd) { fcntl(fd, F_SETFL, fcntl(fd, F_GETFL) | O_NONBLOCK); }

struct stream *find_stream(uint32_t id) {
  struct stream *one = streams;
  while (one && one->id != id) one = one->next;
  return one;
}

struct stream *add_stream(uint32_t id, enum kind kind) {
  struct stream *one = calloc(1, sizeof *one);
  if (!one) return 0;
  one->id = id;
  one->kind = kind;
  one->input = one->output = one->errors = -1;
  one->next = streams;
  return streams = one;
}

static void shut(int *fd) {
  if (*fd >= 0) close(*fd);
  *fd = -1;
}

void remove_stream(struct stream *one) {
  struct stream **at = &streams;
  while (*at != one) at = &(*at)->next;
  *at = one->next;
  if (one->input == one->output) one->input = -1;
  shut(&one->input);
  shut(&one->output);
  shut(&one->errors);
  free(one->waiting);
  free(one->note);
  free(one);
}

void take_input(struct stream *one, const uint8_t *bytes, size_t count) {
  size_t left = one->waiting_bytes - one->waiting_from;
  if (one->input < 0 || one->input_ends || left + count > INPUT_BYTES) {
    send_number(TAKEN, one->id, count);
    return;
  }
  uint8_t *all = malloc(left + count);
  if (!all) return;
  if (left) memcpy(all, one->waiting + one->waiting_from, left);
  memcpy(all + left, bytes, count);
  free(one->waiting);
  one->waiting = all;
  one->waiting_from = 0;
  one->waiting_bytes = left + count;
  write_input(one);
}

static void end_input(struct stream *one) {
  if (one->kind == WRITE_STREAM) {
    /* Some file systems report a full disk only here. */
    int error = close(one->input) ? errno : 0;
    one->input = -1;
    send_number(DONE, one->id, error);
    remove_stream(one);
  } else if (one->kind == SOCKET_STREAM) {
    shutdown(one->input, SHUT_WR);
    one->input_ends = 2;
  } else if (one->flags & HAS_TERMINAL) {
    /* The terminal's own end of file. */
    (void)!write(one->input, "\4", 1);
    one->input_ends = 2;
  } else shut(&one->input);
}

/* Writes what waits, and tells the host how much was taken, so that it sends more. */
void write_input(struct stream *one) {
  uint32_t taken = 0;
  while (one->input >= 0 && one->waiting_from < one->waiting_bytes) {
    size_t left = one->waiting_bytes - one->waiting_from;
    ssize_t count = write(one->input, one->waiting + one->waiting_from, left);
    if (count < 0 && errno == EINTR) continue;
    if (count < 0 && errno == EAGAIN) break;
    if (count < 0 && one->kind == WRITE_STREAM) {
      send_number(DONE, one->id, errno);
      remove_stream(one);
      return;
    }
    /* Nobody reads this input any more. */
    if (count < 0) count = left;
    one->waiting_from += count;
    taken += count;
  }
  if (taken) send_number(TAKEN, one->id, taken);
  if (one->input_ends == 1 && one->waiting_from == one->waiting_bytes) end_input(one);
}

/* Reads one part. At the end, files and sockets are complete; processes still have to exit. */
void read_output(struct stream *one, int *fd, uint32_t type) {
  static uint8_t part[PART_BYTES];
  int is_heard = !(one->flags & IS_UNHEARD);
  size_t most = is_heard && one->credit < PART_BYTES ? one->credit : PART_BYTES;
  /* The output may have used up the credit of the errors. Reading nothing looks like the end. */
  if (!most) return;
  ssize_t count = read(*fd, part, most);
  if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
  if (count > 0) {
    if (one->flags & IS_COMMAND) log_add(part, count);
    if (!is_heard) return;
    one->credit -= count;
    send_frame(type, one->id, part, count);
    return;
  }
  int error = count < 0 ? errno : 0;
  if (one->kind == READ_STREAM || one->kind == SOCKET_STREAM) {
    send_number(DONE, one->id, error);
    remove_stream(one);
    return;
  }
  if (fd == &one->output && one->input == one->output) one->input = -1;
  shut(fd);
}
