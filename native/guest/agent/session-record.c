/* Stores a session without a connection in an extended attribute of its volume's root, so that the
 * disk's next guest continues it. A connected session has no record: after a crash, its mount learns
 * that changes and locks may be lost. */
#define _GNU_SOURCE
#include "session.h"
#include <errno.h>
#include <fcntl.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/xattr.h>
#include <time.h>
#include <unistd.h>

#define PREFIX "trusted.templatecenter."
/* All attributes of a file share one block. */
enum { BLOCK_BYTES = 4096, MAX_CHANGES = 128, MAX_CLAIMS = 80 };

/* The latest changes, whose responses the mount may not have got. */
static struct change { uint64_t unique, result; } changes[MAX_CHANGES];
static unsigned change_count;

struct record {
  struct session session;
  uint64_t saved_at;
  uint16_t mount_count, change_count, claim_count, unused;
  /* The claims, and then the changes. */
  uint8_t lists[MAX_CLAIMS * sizeof(struct claim) + sizeof changes];
};

void keep_changes(unsigned count) {
  if (count >= change_count) return;
  memmove(changes, changes + change_count - count, count * sizeof *changes);
  change_count = count;
}

void remember_change(uint64_t result) {
  keep_changes(MAX_CHANGES - 1);
  changes[change_count++] = (struct change){request.unique, result};
}

/* Returns whether the request was carried out before. */
int recall_change(uint64_t *result) {
  for (unsigned at = 0; request.is_repeated && at < change_count; at++) {
    if (changes[at].unique == request.unique) return *result = changes[at].result, 1;
  }
  return 0;
}

static const char *record_name(void) {
  static char name[sizeof PREFIX + 16];
  snprintf(name, sizeof name, PREFIX "%llx", (unsigned long long)session.key);
  return name;
}

static size_t record_bytes(const struct record *record) {
  return offsetof(struct record, lists) + record->claim_count * sizeof(struct claim) + record->change_count * sizeof *changes;
}

static int read_record(const char *name, struct record *record) {
  ssize_t bytes = strncmp(name, PREFIX, sizeof PREFIX - 1) ? -1 : fgetxattr(volume, name, record, sizeof *record);
  return bytes < (ssize_t)offsetof(struct record, lists) || bytes != record_bytes(record) ||
         record->change_count > MAX_CHANGES || record->claim_count > MAX_CLAIMS;
}

/* The list ends with a blank name. */
static char *list_names(void) {
  static char names[2 * BLOCK_BYTES];
  ssize_t bytes = flistxattr(volume, names, sizeof names - 1);
  names[bytes < 0 ? 0 : bytes] = 0;
  return names;
}

/* Mounts that have ended without a connection leave their records behind. */
static int delete_oldest_record(void) {
  struct record record;
  uint64_t earliest = UINT64_MAX;
  char *oldest = 0;
  for (char *name = list_names(); *name; name += strlen(name) + 1) {
    if (read_record(name, &record) || (record.claim_count && record.mount_count == mount_count)) continue;
    if (record.saved_at < earliest) earliest = record.saved_at, oldest = name;
  }
  return !oldest || fremovexattr(volume, oldest);
}

void delete_record(void) {
  if (!fremovexattr(volume, record_name())) fsync(volume);
}

void save_session(int with_claims) {
  struct claim claims[MAX_CLAIMS];
  int count = with_claims ? list_mappings(claims, MAX_CLAIMS) : 0;
  if (with_claims && count <= MAX_CLAIMS) count += list_locks(claims + count, MAX_CLAIMS - count);
  int is_complete = with_claims && count <= MAX_CLAIMS;
  if (!is_complete) count = 0;
  struct record record = {session, time(0), mount_count, change_count, count, 0, {0}};
  if (!is_complete) record.session.locks_id = 0;
  memcpy(mempcpy(record.lists, claims, count * sizeof *claims), changes, change_count * sizeof *changes);
  /* The record vouches for all that the session has written. */
  int failed = !server.is_read_only && syncfs(volume);
  while (!failed && fsetxattr(volume, record_name(), &record, record_bytes(&record), 0)) {
    failed = errno != ENOSPC || delete_oldest_record();
  }
  if (!failed) fsync(volume);
  else if (count) save_session(0);
  else delete_record();
}

static void adopt_record(const struct record *record) {
  session = record->session;
  change_count = record->change_count;
  memcpy(changes, record->lists + record->claim_count * sizeof(struct claim), change_count * sizeof *changes);
}

/* No process has held the record's locks, so they are lost. A mount whose locked files have all been
 * deleted loses nothing, unless the record is older than the mount's latest request. */
void load_session(uint64_t last_unique) {
  struct record record;
  if (read_record(record_name(), &record)) return;
  adopt_record(&record);
  if (record.claim_count || session.last_unique != last_unique) session.locks_id = 0;
}

static int restore_claims(const struct record *record) {
  for (int at = 0; at < record->claim_count; at++) {
    struct claim one;
    memcpy(&one, record->lists + at * sizeof one, sizeof one);
    int place = open_node(one.node, O_PATH);
    /* A deleted file has ended with the previous guest, and each request for it fails. */
    if (place < 0 && errno == ESTALE) continue;
    if (place < 0) return -1;
    if (one.kind == MAPPING_CLAIM ? begin_mapping(place, one.node, one.handle) : restore_lock(place, &one)) return -1;
    close(place);
  }
  return 0;
}

int has_records(const char *path) {
  char names[2 * BLOCK_BYTES];
  ssize_t bytes = listxattr(path, names, sizeof names);
  return bytes > 0 && memmem(names, bytes, PREFIX, sizeof PREFIX - 1);
}

/* Takes the locks that the previous guest has held, before this guest's programs start. A guest in
 * between, which the count of mounts reveals, may have given them to others. */
void restore_sessions(void) {
  struct record record;
  for (char *name = list_names(); *name; name += strlen(name) + 1) {
    if (read_record(name, &record) || !record.claim_count) continue;
    if ((uint16_t)(record.mount_count + 1) != mount_count || fork()) continue;
    adopt_record(&record);
    server.is_read_only = session.key & 1;
    if (!listen_for_session() && !restore_claims(&record)) run_session(0);
    return;
  }
}
