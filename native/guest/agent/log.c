/* The output of the sandbox's command, and what the kernel reports. The last part is kept, so that
 * a host that was away, or starts a copy of this guest, gets it as well. */
#define _GNU_SOURCE
#include "descriptors.h"
#include "link.h"
#include "log.h"
#include "protocol.h"
#include "timing.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A host that is there gets everything, so the command waits for it. Without a host, the command
 * waits only if `log_blocks` is set. */
enum { KEPT_BYTES = 262144, UNTAKEN_BYTES = 131072, PART_BYTES = 16384, LEAST_PRIORITY = 4 };
enum { MAX_KERNEL_MESSAGES = 8192, MAX_MARKS = 4096, MARK_MS = 10, MAX_AGE_MS = (1 << 30) - 1 };

int log_fd = -1, kernel_fd = -1, log_blocks;
static uint8_t kept[KEPT_BYTES];
static uint64_t total, told, taken;

/* The log from `position` on came from that source, at that time. */
static struct mark { uint64_t position; long ms; enum log_source source; } marks[MAX_MARKS];
/* Counts all marks, and those that end before `told`. */
static uint64_t mark_count, marks_told;

static struct mark *mark_at(uint64_t number) { return &marks[number % MAX_MARKS]; }

static void add_mark(enum log_source source) {
  long ms = now_ms();
  struct mark *last = mark_at(mark_count - 1);
  if (mark_count && last->source == source && ms - last->ms < MARK_MS) return;
  *mark_at(mark_count++) = (struct mark){total, ms, source};
}

/* Finds the mark of the next byte to send, and shortens `bytes` to that mark's end. Bytes whose
 * mark was overwritten get the oldest mark. */
static struct mark *find_mark(size_t *bytes) {
  if (marks_told + MAX_MARKS < mark_count) marks_told = mark_count - MAX_MARKS;
  while (marks_told + 1 < mark_count && mark_at(marks_told + 1)->position <= told) marks_told++;
  uint64_t end = marks_told + 1 < mark_count ? mark_at(marks_told + 1)->position : total;
  if (*bytes > end - told) *bytes = end - told;
  return mark_at(marks_told);
}

void log_add(enum log_source source, const uint8_t *bytes, size_t count) {
  add_mark(source);
  for (size_t done = 0; done < count;) {
    size_t at = (total + done) % KEPT_BYTES, part = KEPT_BYTES - at;
    if (part > count - done) part = count - done;
    memcpy(kept + at, bytes + done, part);
    done += part;
  }
  total += count;
}

void log_begin(int fd) {
  log_fd = fd;
  unblock(fd);
}

/* The host has everything before `from`. */
void log_seek(uint64_t from) {
  uint64_t oldest = total > KEPT_BYTES ? total - KEPT_BYTES : 0;
  told = taken = from > total ? total : from < oldest ? oldest : from;
  marks_told = 0;
}

void log_taken(uint64_t to) {
  if (to > taken && to <= told) taken = to;
}

int log_wants_more(void) { return (!host_is_there && !log_blocks) || total - taken < UNTAKEN_BYTES; }
int log_is_told(void) { return taken == total; }

void log_read(void) {
  uint8_t part[PART_BYTES];
  ssize_t count = read(log_fd, part, sizeof part);
  if (count > 0) log_add(FROM_OUTPUT, part, count);
  else if (count == 0 || (errno != EAGAIN && errno != EINTR)) {
    close(log_fd);
    log_fd = -1;
  }
}

/* A message of the kernel is "priority,number,time,flags;text", then lines with details.
 * Returns 0 when no more wait. */
static int read_kernel_message(void) {
  char record[8192], line[8200];
  ssize_t count = read(kernel_fd, record, sizeof record - 1);
  if (count <= 0) {
    /* Older messages were overwritten; the next read continues. */
    if (count < 0 && (errno == EINTR || errno == EPIPE)) return 1;
    if (count < 0 && errno == EAGAIN) return 0;
    close(kernel_fd);
    kernel_fd = -1;
    return 0;
  }
  record[count] = 0;
  char *text = strchr(record, ';');
  if (!text || (atoi(record) & 7) > LEAST_PRIORITY) return 1;
  text[1 + strcspn(text + 1, "\n")] = 0;
  int length = snprintf(line, sizeof line, "kernel: %s\n", text + 1);
  log_add(FROM_KERNEL, (uint8_t *)line, length);
  return 1;
}

/* Reads all that wait. The limit is more than the kernel keeps, and ends the turn during a flood. */
void log_read_kernel(void) {
  for (int left = MAX_KERNEL_MESSAGES; left > 0 && kernel_fd >= 0 && read_kernel_message(); left--) {}
}

void log_send(void) {
  uint8_t frame[8 + PART_BYTES];
  if (told + KEPT_BYTES < total) told = total - KEPT_BYTES;
  while (told < total && link_has_room()) {
    size_t at = told % KEPT_BYTES, part = KEPT_BYTES - at;
    struct mark *mark = find_mark(&part);
    long age = now_ms() - mark->ms;
    if (part > PART_BYTES) part = PART_BYTES;
    memcpy(frame, &told, 8);
    memcpy(frame + 8, kept + at, part);
    /* The log has no stream, and hosts of earlier releases ignore this number. */
    send_frame(LOG, (age > MAX_AGE_MS ? MAX_AGE_MS : age) << 2 | mark->source, frame, 8 + part);
    told += part;
  }
}
