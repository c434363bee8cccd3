/*
 * Attachments: each has one client's position in the input and the output of a process. The output
 * and the exit are kept until the client confirms them. They are kept here, because only the guest
 * outlasts a lost connection, a restart of the daemon, a pause and a move.
 */
#define _GNU_SOURCE
#include "attachments.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include "streams.h"
#include "timing.h"
#include <errno.h>
#include <stdlib.h>
#include <string.h>

/* Unconfirmed output. The first attachments get more, for clients that are far away. */
enum { RING_BYTES = 262144, WIDE_RING_BYTES = 1048576, MAX_WIDE_RINGS = 16 };
enum { MAX_CHANGES = 1024, MAX_ATTACHMENTS = 2000, MAX_USED_KEYS = 1024 };
/* A process waits for an absent client for RECONNECT_MS, and the attachment is kept a while longer.
 * A client that was sent the exit has less time, because the end of the sandbox may wait. */
enum { KEEP_MS = 900000, CONFIRM_EXIT_MS = 10000 };
enum { HAS_STARTED_MAIN = 1, TAKES_INPUT = 2 };

struct attachment {
  struct attachment *next;
  uint8_t key[KEY_BYTES];
  struct stream *process;       /* 0 when it is gone */
  struct stream *stream;        /* to the client, or 0 since `left_at` */
  long left_at;
  uint32_t pid, flags, exit[3];
  int has_exited, is_exit_sent;
  uint64_t input_taken;
  /* Positions in the output: confirmed <= sent <= end. No client can have more than `most_sent`. */
  uint64_t confirmed, sent, most_sent, end;
  uint8_t *ring;
  size_t ring_bytes;
  /* Where the source changes. The output comes first, so errors follow an odd number of changes. */
  uint64_t confirmed_changes, sent_changes, change_count, changes[MAX_CHANGES];
};

static struct attachment *attachments;
static int attachment_count, wide_count;
/* The keys of removed attachments, so that a late request does not start a command again. */
static uint8_t used_keys[MAX_USED_KEYS][KEY_BYTES];
static size_t used_count;

static size_t least(uint64_t one, uint64_t other) { return one < other ? one : other; }

const uint8_t *read_key(struct reader *from) {
  if (from->end - from->at < KEY_BYTES) return from->at = from->end, (uint8_t *)0;
  return (from->at += KEY_BYTES) - KEY_BYTES;
}

static struct attachment *find(const uint8_t *key) {
  struct attachment *one = key ? attachments : 0;
  while (one && memcmp(one->key, key, KEY_BYTES)) one = one->next;
  return one;
}

static int is_used(const uint8_t *key) {
  for (size_t i = 0; i < least(used_count, MAX_USED_KEYS); i++) {
    if (!memcmp(used_keys[i], key, KEY_BYTES)) return 1;
  }
  return 0;
}

static void disconnect(struct attachment *one) {
  if (!one->stream) return;
  send_number(DONE, one->stream->id, ECONNRESET);
  remove_stream(one->stream);
}

static void remove_attachment(struct attachment *one) {
  disconnect(one);
  struct attachment **at = &attachments;
  while (*at != one) at = &(*at)->next;
  *at = one->next;
  if (one->process) one->process->attachment_count--;
  /* A start that has failed may be repeated. */
  if (one->process || one->has_exited) memcpy(used_keys[used_count++ % MAX_USED_KEYS], one->key, KEY_BYTES);
  attachment_count--;
  wide_count -= one->ring_bytes == WIDE_RING_BYTES;
  free(one->ring);
  free(one);
}

int reserve_attachment(const uint8_t *key) {
  if (find(key) || is_used(key)) return EALREADY;
  struct attachment *abandoned = 0;
  for (struct attachment *one = attachments; one; one = one->next) {
    if (one->has_exited && !one->stream) abandoned = one;
  }
  if (attachment_count >= MAX_ATTACHMENTS && abandoned) remove_attachment(abandoned);
  struct attachment *one = attachment_count < MAX_ATTACHMENTS ? malloc(sizeof *one) : 0;
  if (!one) return ENOMEM;
  /* Pages that are never written take no memory. */
  memset(one, 0, offsetof(struct attachment, changes));
  one->ring_bytes = wide_count < MAX_WIDE_RINGS ? WIDE_RING_BYTES : RING_BYTES;
  if (!(one->ring = malloc(one->ring_bytes))) return free(one), ENOMEM;
  memcpy(one->key, key, KEY_BYTES);
  one->left_at = now_ms();
  one->next = attachments;
  attachments = one;
  attachment_count++;
  wide_count += one->ring_bytes == WIDE_RING_BYTES;
  return 0;
}

void attach_to_process(const uint8_t *key, struct stream *process, int has_started_it) {
  struct attachment *one = find(key);
  one->process = process;
  if (has_started_it && process->flags & IS_COMMAND) one->flags |= HAS_STARTED_MAIN;
  if (process->flags & (HAS_INPUT | HAS_TERMINAL) && !process->input_ends) one->flags |= TAKES_INPUT;
  process->attachment_count++;
}

static void drop_output(struct attachment *one, uint64_t to) {
  if (to > one->confirmed) one->confirmed = to;
  while (one->confirmed_changes < one->change_count &&
         one->changes[one->confirmed_changes % MAX_CHANGES] < one->confirmed) one->confirmed_changes++;
}

/* Returns an error number, or 0. */
static int connect_client(uint32_t id, struct reader from) {
  const uint8_t *key = read_key(&from);
  uint64_t position = read_u64(&from);
  struct stream *process = find_stream(read_u32(&from));
  if (!key) return EINVAL;
  if (!find(key)) {
    if (is_used(key)) return ESTALE;
    if (!process || process->kind != PROCESS_STREAM || process->flags & IS_OVER) return ENOENT;
    if (reserve_attachment(key)) return ENOMEM;
    attach_to_process(key, process, 0);
  }
  struct attachment *one = find(key);
  if (!one->has_exited && (!one->process || one->process->connecting)) return EALREADY;
  if (position > one->most_sent) return ERANGE;
  disconnect(one);
  if (!(one->stream = add_stream(id, ATTACHMENT_STREAM))) return ENOMEM;
  one->stream->attachment = one;
  if (one->process) one->pid = one->process->seen_pid;
  drop_output(one, position);
  one->sent = one->confirmed;
  one->sent_changes = one->confirmed_changes;
  if (one->sent > one->most_sent) one->most_sent = one->sent;
  one->is_exit_sent = 0;
  uint64_t facts[] = {one->pid | (uint64_t)one->flags << 32, one->sent, one->input_taken};
  send_frame(STARTED, id, facts, sizeof facts);
  return 0;
}

/* A key, the client's position in the output, and the stream of the process if the key may be new. */
void attach(uint32_t id, struct reader from) {
  int error = connect_client(id, from);
  if (error) send_number(DONE, id, error);
}

void confirm_output(struct stream *stream, uint64_t to) {
  if (stream->attachment && to <= stream->attachment->sent) drop_output(stream->attachment, to);
}

void release_attachment(struct reader from) {
  struct attachment *one = find(read_key(&from));
  if (one) remove_attachment(one);
}

void unlink_attachments(const struct stream *removed) {
  if (removed->attachment) removed->attachment->stream = 0, removed->attachment->left_at = now_ms();
  for (struct attachment *one = attachments; one && removed->attachment_count; one = one->next) {
    if (one->process == removed) one->process = 0;
  }
}

void note_lost_host(void) {
  for (struct attachment *one = attachments; one; one = one->next) one->is_exit_sent = 0;
}

/* No client comes for the attachments in a copy of a guest, so its processes must not wait. */
void note_sandbox(const char *machine_id) {
  static char own[64];
  if (!strncmp(own, machine_id, sizeof own - 1)) return;
  while (*own && attachments) remove_attachment(attachments);
  strncpy(own, machine_id, sizeof own - 1);
}

struct stream *attached_process(const struct stream *stream) { return stream->attachment->process; }

void count_input(const struct stream *stream, size_t bytes) {
  if (stream->attachment) stream->attachment->input_taken += bytes;
}

/* How much longer the process waits for a client without a connection. */
static long wait_left_ms(const struct attachment *one) {
  return one->left_at + (one->is_exit_sent ? CONFIRM_EXIT_MS : RECONNECT_MS) - now_ms();
}

static int is_awaited(const struct attachment *one) { return one->stream || wait_left_ms(one) > 0; }

static size_t room_of(const struct attachment *one) {
  if (one->change_count - one->confirmed_changes >= MAX_CHANGES) return 0;
  return least(one->ring_bytes - (one->end - one->confirmed), one->ring_bytes - one->end % one->ring_bytes);
}

size_t attachment_room(const struct stream *process, uint8_t **place) {
  size_t room = FRAME_BYTES;
  for (struct attachment *one = attachments; one && process->attachment_count; one = one->next) {
    if (one->process != process || one->has_exited) continue;
    /* The client learns from the position what it has missed. */
    if (!room_of(one) && !is_awaited(one)) drop_output(one, one->end);
    room = least(room, room_of(one));
    if (place) *place = one->ring + one->end % one->ring_bytes;
  }
  return room;
}

void keep_output(const struct stream *process, int is_errors, const uint8_t *bytes, size_t count) {
  for (struct attachment *one = attachments; one && process->attachment_count; one = one->next) {
    if (one->process != process || one->has_exited) continue;
    if (one->change_count % 2 != (uint64_t)is_errors) one->changes[one->change_count++ % MAX_CHANGES] = one->end;
    uint8_t *place = one->ring + one->end % one->ring_bytes;
    if (place != bytes) memcpy(place, bytes, count);
    one->end += count;
  }
}

int keep_exit(const struct stream *process, const uint32_t exit[3]) {
  int is_unconfirmed = 0;
  for (struct attachment *one = attachments; one && process->attachment_count; one = one->next) {
    if (one->process != process) continue;
    memcpy(one->exit, exit, sizeof one->exit);
    one->pid = process->seen_pid;
    one->has_exited = 1;
    is_unconfirmed |= is_awaited(one);
  }
  return is_unconfirmed;
}

static int can_send(const struct attachment *one) {
  return one->stream && (one->sent < one->end ? one->stream->credit > 0 : one->has_exited);
}

static void send_output(struct attachment *one, size_t share) {
  while (share && one->sent < one->end) {
    int has_change = one->sent_changes < one->change_count;
    uint64_t to = has_change ? one->changes[one->sent_changes % MAX_CHANGES] : one->end;
    if (to == one->sent) {
      one->sent_changes++;
      continue;
    }
    size_t at = one->sent % one->ring_bytes;
    size_t count = least(least(to - one->sent, one->ring_bytes - at), least(share, FRAME_BYTES));
    uint8_t *place = begin_frame(count);
    if (!place) return;
    memcpy(place, one->ring + at, count);
    end_frame(one->sent_changes % 2 ? ERRORS : OUTPUT, one->stream->id, count);
    share -= count, one->stream->credit -= count, one->sent += count;
    if (one->sent > one->most_sent) one->most_sent = one->sent;
  }
}

void serve_attachments(void) {
  int ready = 0, has_room = link_has_room();
  for (struct attachment *one = attachments; one; one = one->next) ready += can_send(one);
  for (struct attachment *one = attachments, *next; one; one = next) {
    next = one->next;
    struct stream *stream = one->stream;
    int is_expired = !stream && now_ms() - one->left_at > KEEP_MS;
    if (is_expired || (!one->process && !one->has_exited)) {
      remove_attachment(one);
      continue;
    }
    /* Nothing is polled for input that the process can no longer take. */
    if (stream && stream->waiting_bytes && input_of(stream) < 0) write_input(stream);
    if (!has_room || !can_send(one)) continue;
    send_output(one, least(share_of_turn(ready), stream->credit));
    if (!one->has_exited || one->sent < one->end) continue;
    send_frame(EXITED, stream->id, one->exit, sizeof one->exit);
    remove_stream(stream);
    one->is_exit_sent = 1;
  }
}

/* Call it before each poll. */
void poll_attachments(int *timeout_ms) {
  for (struct attachment *one = attachments; one; one = one->next) {
    if (can_send(one) && link_has_room()) *timeout_ms = 0;
    if (one->stream || !one->process) continue;
    /* The time may have passed just after the last check. */
    long left_ms = wait_left_ms(one);
    if (left_ms > -1000) shorten_timeout(timeout_ms, left_ms + 1000);
  }
}
