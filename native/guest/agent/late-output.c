/*
 * Decides how long the output of a process is read after its exit. Other programs may still have
 * its pipes: a `tee` that passes on the last lines, or a server that never closes them.
 */
#define _GNU_SOURCE
#include "late-output.h"
#include "pipe-relays.h"
#include "protocol.h"
#include "streams.h"
#include "timing.h"
#include <poll.h>
#include <sys/ioctl.h>
#include <sys/wait.h>

/* As in dockerd. Whoever has ended a process by a signal wants to wait less. */
enum { READ_MS = 2000, READ_AFTER_SIGNAL_MS = 200 };
/* A longer step of the clock is time in which the host has not run the guest. */
enum { CHECK_MS = 100, MAX_STEP_MS = 250 };
/* Waiting for a slow reader does not count, except after this much: the output may never end. */
enum { MAX_AWAITED_BYTES = 8 << 20 };

/* Returns the number of unread bytes, or -1 if there are none and no program can write more. */
static int count_unread(int fd) {
  struct pollfd polled = {fd, POLLIN, 0};
  int unread = 0;
  if (fd < 0) return -1;
  /* First, because this also moves a terminal's last bytes to where FIONREAD counts them. */
  poll(&polled, 1, 0);
  ioctl(fd, FIONREAD, &unread);
  return !unread && polled.revents & POLLHUP ? -1 : unread;
}

static int is_time_counted(const struct late_output *late) {
  return late->is_read || !late->has_unread || late->bytes[0] + late->bytes[1] >= MAX_AWAITED_BYTES;
}

/* Call it before each poll. `is_read` says whether the reader takes output now. */
void poll_late_output(struct stream *one, int is_read, int *timeout_ms) {
  struct late_output *late = &one->late;
  late->is_read = is_read;
  if (!late->checked_at || late->is_time_up || one->flags & IS_OVER) return;
  if (is_time_counted(late)) shorten_timeout(timeout_ms, CHECK_MS);
}

/* Whether nothing more of the output, or of the errors, belongs to the process. The caller then
 * leaves that pipe alone, so that it does not use up the credit that the other pipe needs. */
int has_reached_limit(const struct stream *one, int is_errors) {
  if (!one->late.is_time_up || one->flags & (IS_OVER | HAS_RELAYS)) return 0;
  return one->late.bytes[is_errors] >= one->late.limit[is_errors];
}

/* What the pipes hold when the time is up is still read. */
static void count_time(struct stream *one, const int unread[2]) {
  struct late_output *late = &one->late;
  long now = now_ms(), step = late->checked_at ? now - late->checked_at : 0;
  if (is_time_counted(late)) late->read_ms += step < MAX_STEP_MS ? step : MAX_STEP_MS;
  late->checked_at = now;
  late->has_unread = unread[0] > 0 || unread[1] > 0;
  int is_ended_by_host = WIFSIGNALED(one->status) && WTERMSIG(one->status) == one->sent_signal;
  late->is_time_up = late->read_ms >= (is_ended_by_host ? READ_AFTER_SIGNAL_MS : READ_MS);
  for (int i = 0; i < 2; i++) late->limit[i] = late->bytes[i] + (unread[i] > 0 ? unread[i] : 0);
}

/* For a process that has exited, after each poll. */
int is_output_complete(struct stream *one) {
  int unread[2] = {count_unread(one->output), count_unread(one->errors)};
  if (unread[0] < 0 && unread[1] < 0) return 1;
  if (!one->late.is_time_up) count_time(one, unread);
  if (!one->late.is_time_up || !relays_are_done(one)) return 0;
  for (int i = 0; i < 2; i++) if (unread[i] > 0 && !has_reached_limit(one, i)) return 0;
  return 1;
}
