#ifndef STREAMS_H
#define STREAMS_H

#include <stddef.h>
#include <stdint.h>

enum kind {
  PROCESS_STREAM, READ_STREAM, WRITE_STREAM, SOCKET_STREAM, WATCH_STREAM, ACCEPT_STREAM,
  ATTACHMENT_STREAM,
  /* These two carry whole messages, without credit. */
  NETWORK_STREAM, FOLDER_STREAM
};

/* The reading of output after the exit. The pairs are for the output and the errors. */
struct late_output {
  long checked_at;              /* by now_ms, or 0 before the first wait */
  long read_ms;
  int is_read, has_unread, is_time_up;
  uint64_t bytes[2], limit[2];
};

struct timeout {
  long at;                      /* by now_ms, or 0 */
  long host_at;                 /* by the host's time of day, in milliseconds */
  int is_exceeded;
};

struct stream {
  struct stream *next;
  uint32_t id;
  enum kind kind;
  int input, output, errors;    /* descriptors, or -1 */
  int connecting;
  int report;                   /* from a process that prepares the stream, or -1 */
  int flags;
  int pid;                      /* as this process sees it */
  uint32_t seen_pid;            /* as the guest's programs see it */
  int reaper;                   /* pid of its parent, or 0 if that is this process */
  int exited, status;
  int tag;                      /* inherited by all that the process starts, or 0 */
  int sent_signal;              /* the host's last */
  struct timeout timeout;
  struct late_output late;
  int input_ends;               /* after what waits */
  long paused_until;            /* by now_ms, or 0: a tool's pipes are left alone until then */
  uint64_t credit;              /* bytes that the host will still take */
  uint8_t *waiting;             /* input that was not taken yet */
  size_t waiting_bytes, waiting_from;
  uint8_t *note;                /* the host's own description of a process */
  uint32_t note_bytes;
  struct replacement *upload;   /* of a WRITE_STREAM that replaces its file at the end */
  int attachment_count;         /* of a process */
  struct attachment *attachment; /* of an ATTACHMENT_STREAM */
};

extern struct stream *streams, *main_process;
struct stream *find_stream(uint32_t id);
struct stream *add_stream(uint32_t id, enum kind kind);
void remove_stream(struct stream *);
/* The descriptor that takes the stream's input, or -1. */
int input_of(const struct stream *);
void take_input(struct stream *, const uint8_t *bytes, size_t count);
void write_input(struct stream *);
void read_output(struct stream *, int *fd, uint32_t type, size_t share);

#endif
