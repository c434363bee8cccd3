/* `agent --locks rw|ro`, on a client's machine: holds a guest's locks and mappings in a host folder,
 * also while the client restarts. Descriptor 3 has the requests. In each, the client replaces the
 * user with its own pid, and the group with its descriptor of the file. */
#define _GNU_SOURCE
#include "host-locks.h"
#include "payload.h"
#include "session.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

static int serve_file(int place, struct reader body) {
  uint64_t handle = read_u64(&(struct reader){body.at, body.end});
  if (request.opcode == FUSE_OPEN) return reserve_mapping(place, request.node, handle);
  if (request.extensions & IS_MAPPED && begin_mapping(place, request.node, handle)) return -1;
  if (is_lock_request(request.opcode) && serve_lock(place, body)) return -1;
  if (is_mapped_here(request.node)) exclude_host_programs(place, request.node);
  return 0;
}

static int serve(struct reader body) {
  char path[32];
  if (request.opcode == FUSE_FLUSH || request.opcode == FUSE_RELEASE) return serve_close(body), 0;
  snprintf(path, sizeof path, "%u/fd/%u", request.uid, request.gid);
  int place = openat(PROC, path, O_PATH);
  if (place < 0) return errno = ENOLCK;
  int failed = serve_file(place, body);
  return close(place), failed;
}

int hold_host_locks(const char *access) {
  if (dup2(3, CONNECTION) < 0 || close(3) || dup2(open("/proc", O_RDONLY | O_DIRECTORY), PROC) < 0) return 1;
  server = (struct server){.is_read_only = !!strcmp(access, "rw"), .serve = serve};
  run_session(1);
  return 0;
}
