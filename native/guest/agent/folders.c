/* Folders that a client serves: FUSE mounts whose requests travel over the link. A request is kept
 * until its response, so that the client's next connection gets it again. */
#define _GNU_SOURCE
#include "descriptors.h"
#include "environment.h"
#include "folder-cache.h"
#include "folder-mount.h"
#include "folder-session.h"
#include "folders.h"
#include "link.h"
#include "new-files.h"
#include "payload.h"
#include "pipe-relays.h"
#include "protocol.h"
#include "split-appends.h"
#include "streams.h"
#include "timing.h"
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { MAX_REQUESTS = 64, NOTICES_BYTES = 1048576, HOLD_MS = 10 };
/* Requests fail after a silence of RECONNECT_MS. In a sandbox that ends they fail after this time,
 * because a process that waits for a response cannot be killed. */
enum { ENDING_MS = 30000 };
/* ASYNC_READ, BIG_WRITES, AUTO_INVAL_DATA, DO_READDIRPLUS and PARALLEL_DIROPS. */
enum { FEATURES = 1 << 0 | 1 << 5 | 1 << 12 | 1 << 13 | 1 << 18 };
/* The client clears set-ID bits itself, so the kernel need not read the mode before each chown. */
enum { HANDLE_KILLPRIV = 1 << 19 };

static struct folder {
  char *path;
  int device, notices, helper;
  uint32_t stream_id, flags;
  struct folder_cache cache;
  struct new_files new_files;
  struct fuse_request *requests[MAX_REQUESTS];
  int count, sent;              /* the first `sent` have gone to the present stream */
  long silent_since, unsent_since;
  int is_lost;                  /* requests fail at once */
  struct folder_session session;
} folders[MAX_FOLDERS];

static int is_attached(const struct folder *folder) {
  struct stream *one = find_stream(folder->stream_id);
  return one && one->kind == FOLDER_STREAM;
}

static void drop_request(struct folder *folder, int at) {
  free(folder->requests[at]);
  memmove(folder->requests + at, folder->requests + at + 1, (--folder->count - at) * sizeof(void *));
  if (at < folder->sent) folder->sent--;
}

/* After a look-up that fails with another error, the kernel detaches the mounts below the name. */
static int choose_error(const struct fuse_request *request) {
  return request->opcode == FUSE_LOOKUP && leads_to_mount((const char *)(request + 1)) ? ENOMEM : EIO;
}

/* A failure of this request would end the mount for good, so the agent responds. */
static void respond_to_init(const struct folder *folder, uint64_t unique) {
  struct {
    struct fuse_response head;
    uint32_t major, minor, read_ahead, features;
    uint16_t max_background, congestion;
    uint32_t max_write, time_step, unused[9];
  } response = {{sizeof response, 0, unique}, 7, 31, ~0U, FEATURES, 48, 48, FUSE_DATA_BYTES, 1, {0}};
  if (!(folder->flags & IS_VOLUME)) response.features |= HANDLE_KILLPRIV;
  if (!folder->session.has_old_server) response.features |= LOCK_FEATURES;
  (void)!write(folder->device, &response, sizeof response);
}

static void fail_requests(struct folder *folder) {
  for (; folder->count; drop_request(folder, 0)) {
    struct fuse_response response = {sizeof response, -choose_error(folder->requests[0]), folder->requests[0]->unique};
    note_failure(&folder->session, folder->requests[0]);
    if (folder->requests[0]->opcode == FUSE_INIT) respond_to_init(folder, response.unique);
    else (void)!write(folder->device, &response, sizeof response);
  }
}

static void close_folder(struct folder *folder) {
  if (folder->device < 0) return;
  fail_requests(folder);
  end_folder_session(&folder->session);
  /* A helper that has ended no longer reads the pipe, and its number may be another's. */
  struct pollfd reader = {folder->notices, 0, 0};
  if (folder->helper > 0 && !poll(&reader, 1, 0)) kill(folder->helper, SIGKILL);
  close(folder->device), close(folder->notices);
  folder->device = folder->notices = -1;
}

void close_folders(void) {
  for (int at = 0; at < folder_count; at++) close_folder(folders + at);
}

/* Returns an error number, or 0. The helper reports to the stream when the folder is in place. */
static int open_folder(struct folder *folder, struct stream *one, struct reader from) {
  int report[2] = {-1, -1}, notices[2] = {-1, -1};
  if ((folder->device = open("/dev/fuse", O_RDWR | O_NONBLOCK | O_CLOEXEC)) < 0) return errno;
  int failed = pipe2(report, O_CLOEXEC) || pipe2(notices, O_CLOEXEC);
  folder->session = (struct folder_session){
    .path = folder->path, .device = folder->device, .notices = notices[1], .is_volume = folder->flags & IS_VOLUME,
  };
  folder->helper = failed ? -1 : mount_folder(from, folder->device, report[1], notices[0], &folder->session.mount_device);
  int error = folder->helper < 0 ? errno : 0;
  close(report[1]), close(notices[0]);
  unblock(folder->notices = notices[1]);
  fcntl(folder->notices, F_SETPIPE_SZ, NOTICES_BYTES);
  one->report = report[0];
  one->connecting = 1;
  if (error) close_folder(folder);
  return error;
}

/* The stream serves the folder from now on. The payload is that of `mount_folder`. */
void attach_folder(uint32_t id, struct reader from) {
  struct reader head = from;
  char *path = read_text(&head);
  struct folder *folder = folders, *end = folders + folder_count;
  while (folder < end && strcmp(folder->path, path)) folder++;
  int error = !is_init || !main_process ? EPERM : folder == folders + MAX_FOLDERS ? ENOSPC : 0;
  if (!error && folder == end) {
    *folder = (struct folder){.path = strdup(path), .device = -1, .flags = read_u32(&head)};
    if (folder->path) folder_count++;
    else error = ENOMEM;
    for (struct stream *other = streams; other; other = other->next) add_relays(other);
  }
  if (!error && is_attached(folder)) {
    send_number(DONE, folder->stream_id, EBUSY);
    remove_stream(find_stream(folder->stream_id));
  }
  struct stream *one = error ? 0 : add_stream(id, FOLDER_STREAM);
  if (one && folder->device >= 0) send_frame(STARTED, id, 0, 0);
  else if (one && (error = open_folder(folder, one, from))) remove_stream(one);
  if (!one || error) {
    send_number(DONE, id, error ? error : ENOMEM);
    return;
  }
  /* A later host may give a stream the number that an earlier host gave another. */
  for (struct folder *other = folders; other < end; other++) {
    if (other->stream_id == id) other->stream_id = 0;
  }
  folder->stream_id = id;
  folder->sent = folder->is_lost = 0;
  folder->session.state = SESSION_CLOSED;
  folder->silent_since = now_ms();
}

void take_response(uint32_t id, const uint8_t *bytes, size_t count) {
  struct fuse_response response;
  struct folder *folder = folders, *end = folders + folder_count;
  while (folder < end && folder->stream_id != id) folder++;
  if (folder == end || count < sizeof response) return;
  memcpy(&response, bytes, sizeof response);
  folder->is_lost = 0;
  folder->silent_since = now_ms();
  if (take_session(&folder->session, bytes, count)) return;
  if (response.unique == CONNECTION_ENDED) {
    folder->session.state = SESSION_CLOSED;
    folder->sent = 0;
    if (response.error) fail_requests(folder);
  }
  if (!response.unique && !take_summary(&folder->cache, bytes, count)) (void)!write(folder->notices, bytes, count);
  for (int at = 0; at < folder->count; at++) {
    if (folder->requests[at]->unique != response.unique) continue;
    note_new_file(&folder->new_files, folder->requests[at], bytes, count);
    if (!intercept_response(&folder->session, folder->requests[at], bytes, count)) (void)!write(folder->device, bytes, count);
    drop_request(folder, at);
    return;
  }
}

static void add_request(struct folder *folder, struct fuse_request *request) {
  if (!folder->count) folder->silent_since = now_ms();
  if (folder->sent == folder->count) folder->unsent_since = now_ms();
  folder->requests[folder->count++] = request;
}

/* Returns whether the request has become a part of a waiting append. */
static int continue_append(struct folder *folder, const struct fuse_request *request) {
  for (int at = folder->sent; at < folder->count; at++) {
    if (join_parts(folder->requests + at, request)) return 1;
  }
  return 0;
}

/* A file is closed only after the server has what the kernel takes for written. */
static int must_follow_changes(const struct folder *folder, const struct fuse_request *request) {
  for (int at = 0; request->opcode == FUSE_FLUSH && at < folder->count; at++) {
    if (folder->requests[at]->node == request->node && is_answered(folder->requests[at])) return 1;
  }
  return 0;
}

/* Returns whether the request was added. */
static int take_request(struct folder *folder, struct fuse_request *request) {
  int is_served = !folder->is_lost && is_attached(folder) && accepts_changes(&folder->session);
  if (respond_early(&folder->new_files, folder->device, request, is_served)) {
    if (folder->sent < folder->count && merge_changes(folder->requests[folder->count - 1], request)) return 0;
  } else if (!must_follow_changes(folder, request) && respond_locally(&folder->session, request)) return 0;
  else if (is_served && expects_success(&folder->session, request)) accept_first_part(folder->device, request);
  return add_request(folder, request), 1;
}

static void read_requests(struct folder *folder) {
  static union { struct fuse_request head; uint8_t bytes[FRAME_BYTES]; } next;
  while (folder->count < MAX_REQUESTS) {
    ssize_t bytes = read(folder->device, &next, sizeof next);
    if (bytes < 0 && errno == ENODEV) close_folder(folder);
    if (bytes <= 0) return;
    if (respond_from_cache(&folder->cache, folder->device, &next.head) || continue_append(folder, &next.head)) continue;
    struct fuse_request *copy = malloc(bytes);
    if (copy && !take_request(folder, memcpy(copy, &next, bytes))) free(copy);
  }
}

/* Reports whether the next request needs a session. The response to INIT depends on the server. */
static int needs_session(const struct folder *folder) {
  if (folder->sent == folder->count) return 0;
  uint32_t opcode = folder->requests[folder->sent]->opcode;
  return opcode == FUSE_INIT || needs_response(opcode);
}

static int is_held(const struct folder *folder) {
  if (folder->sent == folder->count) return 0;
  if (awaits_second_part(folder->requests[folder->sent])) return 1;
  /* What no program waits for travels with the next request. */
  for (int at = folder->sent; at < folder->count; at++) {
    const struct fuse_request *request = folder->requests[at];
    if (!is_deferred(request) && (!may_wait(&folder->cache, request) || ends_claims(&folder->session, request))) return 0;
  }
  return folder->count < MAX_REQUESTS && now_ms() - folder->unsent_since < HOLD_MS;
}

static int can_send(const struct folder *folder) {
  if (is_held(folder)) return 0;
  if (folder->session.state != SESSION_OPEN && needs_session(folder)) return 0;
  return folder->sent < folder->count && link_has_room() && is_attached(folder);
}

int poll_folders(struct pollfd *polled, int *timeout_ms) {
  for (int at = 0; at < folder_count; at++) {
    struct folder *folder = folders + at;
    polled[at] = (struct pollfd){folder->count < MAX_REQUESTS ? folder->device : -1, POLLIN, 0};
    int wait_ms = is_held(folder) ? HOLD_MS : can_send(folder) ? 0 : 1000;
    if (folder->count && (*timeout_ms < 0 || *timeout_ms > wait_ms)) *timeout_ms = wait_ms;
    if (folder->count < MAX_REQUESTS) limit_timeout(&folder->session, timeout_ms);
    if (is_attached(folder) && request_session(&folder->session, folder->stream_id, needs_session(folder))) {
      *timeout_ms = 0;
    }
  }
  return folder_count;
}

void serve_folders(const struct pollfd *polled) {
  for (int at = 0; at < folder_count; at++) {
    struct folder *folder = folders + at;
    if (polled[at].revents) read_requests(folder);
    for (struct fuse_request *due; folder->count < MAX_REQUESTS && (due = take_due_lock(&folder->session));) {
      add_request(folder, due);
    }
    if (!folder->count) continue;
    long limit = main_process && main_process->sent_signal == SIGKILL ? ENDING_MS : RECONNECT_MS;
    if ((folder->is_lost |= now_ms() - folder->silent_since > limit)) fail_requests(folder);
    while (can_send(folder)) {
      struct fuse_request *request = folder->requests[folder->sent++];
      if (request->opcode == FUSE_INIT) respond_to_init(folder, request->unique);
      if (prepare_request(&folder->session, request, folder->count)) {
        drop_request(folder, folder->sent - 1);
        continue;
      }
      send_frame(GUEST_MESSAGE, folder->stream_id, request, request->bytes);
      request->is_repeated = 1;
      if (!needs_response(request->opcode)) drop_request(folder, folder->sent - 1);
    }
  }
}
