/* The mount's side of a session. */
#ifndef FOLDER_SESSION_H
#define FOLDER_SESSION_H

#include "payload.h"
#include "session-protocol.h"
#include <stddef.h>

/* POSIX_LOCKS and FLOCK_LOCKS in the response to INIT. */
enum { LOCK_FEATURES = 1 << 1 | 1 << 10 };

struct folder_session {
  const char *path;
  int device, notices;          /* the folder's descriptors */
  int is_volume;
  uint64_t mount_device;
  enum { SESSION_CLOSED, SESSION_OPENING, SESSION_OPEN } state;
  int has_old_server;           /* which knows no sessions */
  struct session known;
  uint64_t opening_unique;
  uint64_t uncertain_until;     /* earlier changes may have been carried out by a server that crashed */
  struct use *uses;
  struct waiter *waiters;
  struct known_folder *folders;
};

/* folder-session.c */
int request_session(struct folder_session *, uint32_t stream_id, int has_requests);
int take_session(struct folder_session *, const uint8_t *response, size_t bytes);
int respond_locally(struct folder_session *, struct fuse_request *);
int accepts_changes(const struct folder_session *);
/* Reports whether the kernel has had a response to the change, or to its first part. */
int is_answered(const struct fuse_request *);
int expects_success(struct folder_session *, const struct fuse_request *);
int ends_claims(const struct folder_session *, const struct fuse_request *);
int prepare_request(struct folder_session *, struct fuse_request *, int pending);
int intercept_response(struct folder_session *, const struct fuse_request *, const uint8_t *response, size_t bytes);
void note_failure(struct folder_session *, const struct fuse_request *);
struct fuse_request *take_due_lock(struct folder_session *);
void limit_timeout(const struct folder_session *, int *timeout_ms);
void end_folder_session(struct folder_session *);

/* renamed-folders.c */
void add_known_node(struct folder_session *, struct fuse_request *);
int note_entry(struct folder_session *, const struct fuse_request *, struct reader body);
void forget_folders(struct folder_session *);

#endif
