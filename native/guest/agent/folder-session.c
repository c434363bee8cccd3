/* Knows which locks and mappings a mount's programs rely on, and gives errors once the server has
 * lost them. A request that waits for a lock is repeated from here, so it occupies no server. */
#define _GNU_SOURCE
#include "file-users.h"
#include "folder-session.h"
#include "link.h"
#include "log.h"
#include "new-files.h"
#include "payload.h"
#include "protocol.h"
#include "split-appends.h"
#include "timing.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { FIRST_RETRY_MS = 10, MAX_RETRY_MS = 200, ROOT_NODE = 1 };
/* Programs map a file soon after they open it. Later requests are probed only now and then. */
enum { EARLY_PROBES = 8, PROBE_INTERVAL_MS = 1000 };

/* What a handle is used for. */
enum { RANGE_LOCK = 1, FLOCK = 2, MAPPING = 4, MAY_MAP = 8, UNSYNCED = 16 };
enum { CLAIMS = RANGE_LOCK | FLOCK | MAPPING };
struct use {
  struct use *next;
  uint64_t node, handle;
  uint64_t id;                  /* a lock's owner, or else the handle */
  int kind, is_lost, probes;
  int error;                    /* of a deferred change */
  uint32_t inode;               /* 0 if that is the node's low half */
  uint64_t connection;          /* `opening_unique` when the server has last accepted the handle */
  long probed_at;
};

/* A blocking request for a lock. `due` is 0 while the request is with the server. */
struct waiter {
  struct waiter *next;
  struct { struct fuse_request head; struct lock_request lock; } request;
  long due;
  int retry_ms, is_interrupted;
};

static const void *body_of(const struct fuse_request *request) { return request + 1; }
/* The handle, in requests that have one. */
static uint64_t first_field(const struct fuse_request *request) { return *(const uint64_t *)body_of(request); }

static int respond(struct folder_session *session, uint64_t unique, int error) {
  struct fuse_response response = {sizeof response, -error, unique};
  (void)!write(session->device, &response, sizeof response);
  return 1;
}

static struct use *find_use(const struct folder_session *session, int kinds, uint64_t node, uint64_t id) {
  struct use *one = session->uses;
  while (one && !(one->kind & kinds && one->node == node && one->id == id)) one = one->next;
  return one;
}

static struct use *add_use(struct folder_session *session, int kind, uint64_t node, uint64_t handle, uint64_t id) {
  struct use *one = find_use(session, kind, node, id);
  if (!one) {
    if (!(one = malloc(sizeof *one))) return 0;
    *one = (struct use){.next = session->uses, .node = node, .handle = handle, .id = id, .kind = kind};
    session->uses = one;
  }
  one->connection = session->opening_unique;
  return one;
}

static void remove_use(struct folder_session *session, struct use *one) {
  struct use **link = &session->uses;
  if (!one) return;
  while (*link != one) link = &(*link)->next;
  *link = one->next;
  free(one);
}

/* Node 0 stands for any file. */
static int has_claims(const struct folder_session *session, uint64_t node, int are_lost) {
  for (struct use *one = session->uses; one; one = one->next) {
    if (one->kind & CLAIMS && one->is_lost == are_lost && (!node || one->node == node)) return 1;
  }
  return 0;
}

static void lose_uses(struct folder_session *session, int kinds, const char *consequence) {
  char line[512];
  int count = 0;
  for (struct use *one = session->uses; one; one = one->next) {
    if (one->kind & kinds && !one->is_lost) one->is_lost = 1, count++;
  }
  if (!count) return;
  snprintf(line, sizeof line, "templatecenter: %.256s %s\n", session->path, consequence);
  log_add(FROM_KERNEL, (uint8_t *)line, strlen(line));
}

static struct waiter **find_waiter(struct folder_session *session, uint64_t unique) {
  struct waiter **link = &session->waiters;
  while (*link && (*link)->request.head.unique != unique) link = &(*link)->next;
  return link;
}

static void remove_waiter(struct folder_session *session, uint64_t unique) {
  struct waiter **link = find_waiter(session, unique), *one = *link;
  if (one) *link = one->next, free(one);
}

static void wake_waiters(struct folder_session *session, uint64_t node) {
  for (struct waiter *one = session->waiters; one; one = one->next) {
    if (one->due && one->request.head.node == node) one->due = 1;
  }
}

/* Returns a copy of a request that is to be sent again. */
struct fuse_request *take_due_lock(struct folder_session *session) {
  long now = session->waiters ? now_ms() : 0;
  for (struct waiter *one = session->waiters; one; one = one->next) {
    void *copy = one->due && one->due <= now ? malloc(sizeof one->request) : 0;
    if (copy) return one->due = 0, memcpy(copy, &one->request, sizeof one->request);
  }
  return 0;
}

void limit_timeout(const struct folder_session *session, int *timeout_ms) {
  long now = session->waiters ? now_ms() : 0;
  for (struct waiter *one = session->waiters; one; one = one->next) {
    long left = one->due > now ? one->due - now : 0;
    if (one->due && (*timeout_ms < 0 || left < *timeout_ms)) *timeout_ms = left;
  }
}

/* Returns whether it has sent a request. An idle mount without locks needs no server, which may cost
 * a temporary guest. */
int request_session(struct folder_session *session, uint32_t stream_id, int has_requests) {
  if (session->state != SESSION_CLOSED) return 0;
  int flags = has_claims(session, 0, 0) ? HOLDS_LOCKS : 0;
  if (!has_requests && !flags) return 0;
  if (!session->known.key) (void)!getrandom(&session->known.key, sizeof session->known.key, GRND_NONBLOCK);
  /* The kernel's ids never get this large. */
  session->opening_unique = (session->opening_unique + 2) | 1ULL << 62;
  struct { struct fuse_request head; struct session body; } request = {
    {sizeof request, OPEN_SESSION, session->opening_unique, ROOT_NODE, .extensions = flags}, session->known,
  };
  send_frame(GUEST_MESSAGE, stream_id, &request, sizeof request);
  session->state = SESSION_OPENING;
  return 1;
}

/* Returns whether this is the response to `request_session`. */
int take_session(struct folder_session *session, const uint8_t *bytes, size_t count) {
  struct { struct fuse_response head; struct session body; } response = {0};
  struct session *known = &session->known;
  memcpy(&response, bytes, count < sizeof response ? count : sizeof response);
  if (session->state != SESSION_OPENING || response.head.unique != session->opening_unique) return 0;
  session->state = SESSION_OPEN;
  session->has_old_server = !!response.head.error;
  if (!known->locks_id || response.body.locks_id != known->locks_id) {
    lose_uses(session, CLAIMS, "has lost its file locks, and refuses changes until the locked files are closed");
  }
  if (known->history_id && !session->has_old_server && response.body.history_id != known->history_id) {
    lose_uses(session, UNSYNCED, "may have lost writes that were not synced");
    session->uncertain_until = known->last_unique;
  }
  known->history_id = response.body.history_id, known->locks_id = response.body.locks_id;
  return 1;
}

static struct use *find_flushed(struct folder_session *session, const struct fuse_request *request) {
  return find_use(session, RANGE_LOCK, request->node, ((const struct flush_request *)body_of(request))->owner);
}

/* As after a failed write-back, a handle reports the loss once. The error of a deferred change stays,
 * because a child process may close its copy of the descriptor first. */
static int take_write_error(struct folder_session *session, const struct fuse_request *request) {
  struct use *one = find_use(session, UNSYNCED, request->node, first_field(request));
  if (one && one->error) return one->error;
  return one && one->is_lost ? (remove_use(session, one), EIO) : 0;
}

int accepts_changes(const struct folder_session *session) {
  return session->state == SESSION_OPEN && !has_claims(session, 0, 1);
}

/* Only a handle that the present server has opened or written is known to be usable. */
int expects_success(struct folder_session *session, const struct fuse_request *request) {
  if (request->opcode != FUSE_WRITE || !accepts_changes(session)) return 0;
  struct use *one = find_use(session, UNSYNCED, request->node, first_field(request));
  if (!one) one = find_use(session, MAY_MAP | MAPPING, request->node, first_field(request));
  return one && !one->is_lost && one->connection == session->opening_unique;
}

int is_answered(const struct fuse_request *request) { return count_accepted(request) || is_deferred(request); }

/* Sees each request that has failed. */
static void note_unwritten(struct folder_session *session, const struct fuse_request *request, int error) {
  if (request->opcode != FUSE_WRITE && !is_deferred(request)) return;
  /* The kernel would keep the pages, and show readers what the file lacks. */
  if (is_deferred(request) || ((const uint32_t *)body_of(request))[5] & WRITE_FROM_MAPPING) {
    struct inode_notice notice = {{sizeof notice, NOTICE_INODE, 0}, request->node, 0, 0};
    (void)!write(session->notices, &notice, sizeof notice);
  }
  /* The program has had no error, so its handle reports the loss. */
  if (!is_answered(request)) return;
  struct use *one = add_use(session, UNSYNCED, request->node, find_handle(request), find_handle(request));
  if (one) one->is_lost = 1;
  if (one && is_deferred(request) && !one->error) one->error = error;
}

/* Sees each new request. Returns whether the server is not needed for it. */
int respond_locally(struct folder_session *session, struct fuse_request *request) {
  struct waiter *one;
  switch (request->opcode) {
  case FUSE_FLUSH:
    return !find_flushed(session, request) && respond(session, request->unique, take_write_error(session, request));
  case FUSE_SETLKW:
    if (request->bytes != sizeof one->request || !(one = calloc(1, sizeof *one))) return respond(session, request->unique, ENOLCK);
    memcpy(&one->request, request, sizeof one->request);
    *find_waiter(session, request->unique) = one;
    return 0;
  case FUSE_INTERRUPT:
    if (!(one = *find_waiter(session, first_field(request)))) return 1;
    one->is_interrupted = 1;
    if (one->due) respond(session, first_field(request), EINTR), remove_waiter(session, first_field(request));
    return 1;
  default: return 0;
  }
}

/* Finds a mapping at its first page fault or lock, and at the latest when its pages are written. */
static int is_mapped(struct folder_session *session, const struct fuse_request *request) {
  struct use *one = find_use(session, MAPPING | MAY_MAP, request->node, first_field(request));
  if (!one || one->kind == MAPPING) return !!one;
  if (request->opcode == FUSE_WRITE) return ((const uint32_t *)body_of(request))[5] & WRITE_FROM_MAPPING;
  if (one->probes < EARLY_PROBES) one->probes++;
  else if (now_ms() - one->probed_at < PROBE_INTERVAL_MS) return 0;
  struct file_id file = {session->mount_device, request->node == ROOT_NODE ? 0 : one->inode ? one->inode : request->node};
  int found = probe_mapping(request->pid, file);
  one->probed_at = now_ms();
  /* The kernel repeats a read that the server refuses. */
  if (found) one->probes = 0;
  return found;
}

static int is_unlock(const struct fuse_request *request) {
  return is_lock_request(request->opcode) && ((const struct lock_request *)body_of(request))->range.type == F_UNLCK;
}

static int find_refusal(struct folder_session *session, const struct fuse_request *request) {
  uint32_t opcode = request->opcode;
  int error = opcode == FUSE_WRITE || opcode == FUSE_FSYNC ? take_write_error(session, request) : 0;
  if (error) return error;
  /* A lock may protect any file, such as a database's journal. */
  if (is_change(opcode)) {
    return has_claims(session, 0, 1) || (request->is_repeated && request->unique <= session->uncertain_until) ? EIO : 0;
  }
  if (opcode != FUSE_READ && (!is_lock_request(opcode) || is_unlock(request))) return 0;
  return has_claims(session, request->node, 1) ? EIO : opcode != FUSE_READ && session->has_old_server ? ENOLCK : 0;
}

int ends_claims(const struct folder_session *session, const struct fuse_request *request) {
  for (struct use *one = session->uses; one && request->opcode == FUSE_RELEASE; one = one->next) {
    if (one->kind != UNSYNCED && one->node == request->node && one->handle == first_field(request)) return 1;
  }
  return 0;
}

/* Returns 0 if the request is to be sent. Otherwise it has got an error. */
int prepare_request(struct folder_session *session, struct fuse_request *request, int pending) {
  int error = find_refusal(session, request), opcode = request->opcode;
  if (error) {
    note_unwritten(session, request, error);
    return remove_waiter(session, request->unique), respond(session, request->unique, error);
  }
  if (!needs_response(opcode) || session->has_old_server) return 0;
  int flags = request->extensions & IS_MAPPED, locks = is_lock_request(opcode) && !is_unlock(request);
  if ((locks || opcode == FUSE_READ || opcode == FUSE_WRITE) && is_mapped(session, request)) flags = IS_MAPPED;
  if (flags || locks || has_claims(session, 0, 0)) flags |= HOLDS_LOCKS;
  if (ends_claims(session, request)) flags |= ENDS_CLAIMS;
  request->extensions = flags | pending | (session->is_volume ? 0 : TAKES_HOST_INODES);
  if (opcode == FUSE_LOOKUP && session->is_volume) add_known_node(session, request);
  if (request->unique > session->known.last_unique) session->known.last_unique = request->unique;
  return 0;
}

/* Returns whether the server has kept anything for what was closed. */
static int note_close(struct folder_session *session, const struct fuse_request *request) {
  int kinds = 0;
  if (request->opcode == FUSE_FLUSH) remove_use(session, find_flushed(session, request)), kinds = RANGE_LOCK;
  for (struct use *one = session->uses, *next; one && request->opcode == FUSE_RELEASE; one = next) {
    next = one->next;
    if (one->node == request->node && one->handle == first_field(request)) kinds |= one->kind, remove_use(session, one);
  }
  if (kinds & CLAIMS) wake_waiters(session, request->node);
  return kinds & ~UNSYNCED;
}

/* The helper first drops the file's cached pages and size, after all earlier notices of the server.
 * The pages of a mapped file are the newest. */
static int grant_lock(struct folder_session *session, const struct fuse_request *request) {
  struct { struct inode_notice notice; struct fuse_response grant; } both = {
    {{sizeof both.notice, NOTICE_INODE, 0}, request->node, request->extensions & IS_MAPPED ? -1 : 0, 0},
    {sizeof both.grant, 0, request->unique},
  };
  return write(session->notices, &both, sizeof both) < 0 ? errno == EAGAIN ? EAGAIN : ENOLCK : 0;
}

static int finish_unlock(struct folder_session *session, const struct fuse_request *request, int error, int holds) {
  const struct lock_request *lock = body_of(request);
  struct use *one = find_use(session, lock->is_flock ? FLOCK : RANGE_LOCK, request->node, lock->owner);
  /* The server no longer knows which other ranges the owner relies on. */
  if (one && one->is_lost) error = 0, holds = lock->range.start || lock->range.end != INT64_MAX;
  if (!error && !holds) remove_use(session, one);
  remove_waiter(session, request->unique);
  wake_waiters(session, request->node);
  return respond(session, request->unique, error);
}

static int finish_lock(struct folder_session *session, const struct fuse_request *request, int error) {
  const struct lock_request *lock = body_of(request);
  struct waiter *waiter = *find_waiter(session, request->unique);
  if (!error) {
    int is_known = !!add_use(session, lock->is_flock ? FLOCK : RANGE_LOCK, request->node, lock->handle, lock->owner);
    error = is_known ? grant_lock(session, request) : ENOLCK;
  } else if (error == EAGAIN && lock->is_flock) remove_use(session, find_use(session, FLOCK, request->node, lock->owner));
  if (error == EAGAIN && waiter && !waiter->is_interrupted) {
    if (waiter->retry_ms < MAX_RETRY_MS) waiter->retry_ms += FIRST_RETRY_MS;
    waiter->due = now_ms() + waiter->retry_ms;
    return 1;
  }
  if (error) respond(session, request->unique, error == EAGAIN && waiter ? EINTR : error);
  return remove_waiter(session, request->unique), 1;
}

static void note_open(struct folder_session *session, const struct fuse_request *request, struct reader body) {
  struct fuse_opened opened;
  if ((first_field(request) & 3) != O_RDWR || (size_t)(body.end - body.at) < sizeof opened) return;
  memcpy(&opened, body.end - sizeof opened, sizeof opened);
  uint64_t node = request->opcode == FUSE_OPEN ? request->node : read_u64(&body);
  struct use *one = opened.flags & OPEN_UNCACHED ? 0 : add_use(session, MAY_MAP, node, opened.handle, opened.handle);
  if (one && !session->is_volume) one->inode = opened.inode;
}

/* Sees each response. Returns whether the kernel is not to get it as it is. */
int intercept_response(struct folder_session *session, const struct fuse_request *request, const uint8_t *bytes, size_t count) {
  struct reader body = {(uint8_t *)bytes, (uint8_t *)bytes + count};
  int error = (read_u32(&body), -read_u32(&body));
  read_u64(&body);
  if (request->extensions & IS_MAPPED && (!error || error == EAGAIN)) {
    struct use *one = find_use(session, MAY_MAP, request->node, first_field(request));
    if (one) one->kind = MAPPING;
  }
  note_close(session, request);
  switch (request->opcode) {
  case FUSE_FLUSH: return respond(session, request->unique, take_write_error(session, request));
  case FUSE_SETLK: case FUSE_SETLKW:
    return is_unlock(request) ? finish_unlock(session, request, error, read_u32(&body)) : finish_lock(session, request, error);
  case FUSE_LOOKUP: case FUSE_MKDIR: return session->is_volume && note_entry(session, request, body);
  case FUSE_OPEN: case FUSE_CREATE: note_open(session, request, body); break;
  case FUSE_WRITE:
    if (!error) add_use(session, UNSYNCED, request->node, first_field(request), first_field(request));
    if (count_accepted(request) ? !finish_append(session->device, request, bytes, count) : error) {
      note_unwritten(session, request, error ? error : EIO);
    }
    return !!count_accepted(request);
  case FUSE_SETATTR:
    if (error) note_unwritten(session, request, error);
    return is_deferred(request);
  case FUSE_FSYNC: {
    int earlier = take_write_error(session, request);
    if (earlier) return respond(session, request->unique, earlier);
    if (!error) remove_use(session, find_use(session, UNSYNCED, request->node, first_field(request)));
  }
  }
  return 0;
}

/* A request has failed without a response. If the server's locks may now differ from those that are
 * known here, the next session begins without locks. */
void note_failure(struct folder_session *session, const struct fuse_request *request) {
  int may_have_locked = request->is_repeated && (is_lock_request(request->opcode) || request->extensions & IS_MAPPED);
  remove_waiter(session, request->unique);
  note_unwritten(session, request, EIO);
  if (!note_close(session, request) && !may_have_locked && !is_unlock(request)) return;
  /* A second request for a session would only wait behind the first. */
  if (session->known.locks_id) session->state = SESSION_CLOSED;
  session->known.locks_id = 0;
}

void end_folder_session(struct folder_session *session) {
  forget_folders(session);
  while (session->uses) remove_use(session, session->uses);
  while (session->waiters) remove_waiter(session, session->waiters->request.head.unique);
}
