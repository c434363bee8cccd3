/* Streams: the bytes of processes, files and sockets, each as fast as the host takes them. */
#define _GNU_SOURCE
#include "attachments.h"
#include "link.h"
#include "log.h"
#include "protocol.h"
#include "streams.h"
#include "timing.h"
#include "uploads.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

/* The host sends at most this much input that was not taken yet. */
enum { INPUT_BYTES = 524288 };
/* Most that is read at once of output that is thrown away, or goes to the log. */
enum { PART_BYTES = 32768 };
/* Longer output of a terminal is sent as it comes. A writer may be stopped, so the waits for it are
 * limited: by their number, because a busy host may suspend the whole guest for any time. */
enum { MAX_LINE_BYTES = 1024, MAX_WAITS = 50 };

enum { SMALL_BYTES = 16384, PAUSE_MS = 10 };

struct stream *streams, *main_process;

/* tar reads and writes each header and file separately. Following each of these steps, with a frame
 * for the host, would cost more than the tool's own work. */
static void pause_after(struct stream *one, size_t count) {
  if (one->flags & IS_TOOL && count < SMALL_BYTES) one->paused_until = now_ms() + PAUSE_MS;
}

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
  one->input = one->output = one->errors = one->report = -1;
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
  unlink_attachments(one);
  if (one->input == one->output) one->input = -1;
  shut(&one->input);
  shut(&one->output);
  shut(&one->errors);
  shut(&one->report);
  if (one->upload) close_upload(one->upload);
  free(one->waiting);
  free(one->note);
  free(one);
}

int input_of(const struct stream *one) {
  if (!one->attachment) return one->input;
  const struct stream *process = attached_process(one);
  return process && !process->input_ends ? process->input : -1;
}

static void report_taken(struct stream *one, size_t count) {
  count_input(one, count);
  send_number(TAKEN, one->id, count);
}

static void end_input(struct stream *one) {
  if (one->attachment) {
    struct stream *process = attached_process(one);
    one->input_ends = 2;
    if (process) process->input_ends |= 1, write_input(process);
    return;
  }
  /* A helper reports the result. */
  if (one->kind == WRITE_STREAM && one->report < 0) {
    /* Some file systems report a full disk only here. */
    int error = close(one->input) ? errno : 0;
    one->input = -1;
    if (!error && one->upload) error = finish_upload(one->upload);
    uint32_t id = one->id;
    /* First, because a program cannot be run while it is open for writing. */
    remove_stream(one);
    send_number(DONE, id, error);
  } else if (one->kind == SOCKET_STREAM) {
    shutdown(one->input, SHUT_WR);
    one->input_ends = 2;
  } else if (one->flags & HAS_TERMINAL) {
    /* The terminal's own end of file. */
    (void)!write(one->input, "\4", 1);
    one->input_ends = 2;
  } else shut(&one->input);
}

/* Writes as much as the stream takes now, and tells the host, so that it sends more. Returns the
 * number of bytes, or -1 if the stream has failed and is gone. */
static ssize_t pass_input(struct stream *one, const uint8_t *bytes, size_t count) {
  int input = input_of(one);
  size_t taken = input < 0 ? count : 0;
  while (taken < count) {
    ssize_t written = write(input, bytes + taken, count - taken);
    if (written < 0 && errno == EINTR) continue;
    if (written < 0 && errno == EAGAIN) break;
    if (written < 0 && one->kind == WRITE_STREAM && one->report < 0) {
      send_number(DONE, one->id, errno);
      remove_stream(one);
      return -1;
    }
    /* After an error, nobody reads this input any more. */
    taken = written < 0 ? count : taken + written;
  }
  if (taken) report_taken(one, taken);
  return taken;
}

void write_input(struct stream *one) {
  size_t left = one->waiting_bytes - one->waiting_from;
  ssize_t taken = left ? pass_input(one, one->waiting + one->waiting_from, left) : 0;
  if (taken < 0) return;
  one->waiting_from += taken;
  if (one->waiting_from < one->waiting_bytes) {
    pause_after(one, taken);
    return;
  }
  one->waiting_from = one->waiting_bytes = 0;
  if (one->input_ends == 1) end_input(one);
}

/* Only what the stream does not take at once is copied. */
void take_input(struct stream *one, const uint8_t *bytes, size_t count) {
  size_t left = one->waiting_bytes - one->waiting_from;
  if (input_of(one) < 0 || one->input_ends || left + count > INPUT_BYTES) {
    report_taken(one, count);
    return;
  }
  ssize_t taken = left ? 0 : pass_input(one, bytes, count);
  if (taken < 0 || taken == count) return;
  /* Pages that are never written take no memory. */
  if (!one->waiting && !(one->waiting = malloc(INPUT_BYTES))) return;
  if (one->waiting_bytes + count > INPUT_BYTES) {
    memmove(one->waiting, one->waiting + one->waiting_from, left);
    one->waiting_from = 0;
    one->waiting_bytes = left;
  }
  memcpy(one->waiting + one->waiting_bytes, bytes + taken, count - taken);
  one->waiting_bytes += count - taken;
}

/* A terminal passes a line and its end on separately, also within one write, and some clients take
 * each part for a line. This adds the rest of a write in progress to the `count` bytes. The writer
 * holds the terminal's write lock, so an empty write fails with EAGAIN until it has finished. */
static size_t complete_line(int terminal, uint8_t *part, size_t count, size_t most) {
  if (most > MAX_LINE_BYTES) most = MAX_LINE_BYTES;
  if (count >= most || part[count - 1] == '\n') return count;
  int peer = ioctl(terminal, TIOCGPTPEER, O_WRONLY | O_NOCTTY | O_NONBLOCK | O_CLOEXEC);
  if (peer < 0) return count;
  for (int waits = 0;; waits++) {
    int is_writing = write(peer, "", 0) < 0 && errno == EAGAIN;
    ssize_t more = read(terminal, part + count, most - count);
    if (more > 0) count += more;
    if (!is_writing || count == most || part[count - 1] == '\n' || waits == MAX_WAITS) break;
    poll(&(struct pollfd){terminal, POLLIN, 0}, 1, 1);
  }
  close(peer);
  return count;
}

/* Reads what is there, up to `share` bytes. At the end, files and sockets are complete; processes
 * still have to exit. */
void read_output(struct stream *one, int *fd, uint32_t type, size_t share) {
  static uint8_t unheard[PART_BYTES];
  int is_heard = !(one->flags & IS_UNHEARD);
  size_t left = is_heard && one->credit < share ? one->credit : share;
  /* The log keeps only so much that the host has not taken. */
  if (one->flags & IS_COMMAND && left > PART_BYTES) left = PART_BYTES;
  ssize_t count;
  do {
    uint8_t *part = unheard;
    size_t most = attachment_room(one, &part);
    if (most > left) most = left;
    if (is_heard) part = begin_frame(most);
    else if (part == unheard) most = sizeof unheard;
    /* The output may have used up the credit of the errors. Reading nothing looks like the end. */
    if (!most || !part) return;
    count = read(*fd, part, most);
    if (count < 0 && (errno == EAGAIN || errno == EINTR)) return;
    if (count <= 0) break;
    if (one->flags & HAS_TERMINAL) count = complete_line(*fd, part, count, most);
    if (one->exited) one->late.bytes[fd == &one->errors] += count;
    if (one->flags & IS_COMMAND) log_add(fd == &one->errors ? FROM_ERRORS : FROM_OUTPUT, part, count);
    keep_output(one, fd == &one->errors, part, count);
    if (part == unheard) return;
    if (is_heard) one->credit -= count, end_frame(type, one->id, count);
    left -= count;
  } while (count == FRAME_BYTES);
  if (count > 0) {
    pause_after(one, count);
    return;
  }
  int error = count < 0 ? errno : 0;
  /* A helper reports the result before it closes its output. */
  if (one->kind == READ_STREAM && one->report >= 0 && read(one->report, &error, 4) != 4) error = EIO;
  if (one->kind == READ_STREAM || one->kind == SOCKET_STREAM) {
    send_number(DONE, one->id, error);
    remove_stream(one);
    return;
  }
  if (fd == &one->output && one->input == one->output) one->input = -1;
  shut(fd);
}
