#ifndef ATTACHMENTS_H
#define ATTACHMENTS_H

#include "payload.h"
#include "streams.h"
#include <stddef.h>
#include <stdint.h>

const uint8_t *read_key(struct reader *);
/* Returns an error number, or 0. The attachment is removed unless it gets a process in this turn. */
int reserve_attachment(const uint8_t *key);
void attach_to_process(const uint8_t *key, struct stream *process, int has_started_it);
void attach(uint32_t id, struct reader);
void confirm_output(struct stream *, uint64_t to);
void release_attachment(struct reader);
void unlink_attachments(const struct stream *removed);
void note_lost_host(void);
void note_sandbox(const char *machine_id);
struct stream *attached_process(const struct stream *);
void count_input(const struct stream *, size_t bytes);
/* The most bytes for `keep_output`. Reading them into `place`, if it is set, saves a copy. */
size_t attachment_room(const struct stream *process, uint8_t **place);
void keep_output(const struct stream *process, int is_errors, const uint8_t *bytes, size_t count);
/* Returns whether a client may still come for the exit. */
int keep_exit(const struct stream *process, const uint32_t exit[3]);
void serve_attachments(void);
void poll_attachments(int *timeout_ms);

#endif
