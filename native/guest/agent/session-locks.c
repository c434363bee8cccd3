/* A session's locks. Each owner in the served guest gets its own open file description here, so this
 * kernel decides between all sessions and its own programs. Nothing waits: the guest asks again. */
#define _GNU_SOURCE
#include "payload.h"
#include "session.h"
#include "words.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <unistd.h>

enum { MAX_OWNERS = 8192, MAX_MOVED_RANGES = 64 };

static struct owner { uint64_t node, handle, id; uint32_t pid, is_flock; int fd; } *owners;
static int owner_count;

/* A host's program cannot be kept from mapping a file that the guest has mapped, but it can be kept
 * from locking the file, which stops databases. `fd` locks the whole file, and the guest's owners
 * lock `substitute` among themselves. */
static struct exclusion { struct exclusion *next; uint64_t node; int fd, substitute; } *exclusions;

/* Opens only regular files. Returns the descriptor, or -1. */
int reopen(int place, int how) {
  struct stat found;
  char path[32];
  if (fstat(place, &found)) return -1;
  if (!S_ISREG(found.st_mode)) return errno = EPERM, -1;
  snprintf(path, sizeof path, "self/fd/%d", place);
  return openat(PROC, path, how);
}

static struct flock to_flock(uint32_t type, uint64_t start, uint64_t end) {
  return (struct flock){.l_type = type, .l_start = start, .l_len = end == INT64_MAX ? 0 : end - start + 1};
}

static int lock_range(int fd, uint32_t type, uint64_t start, uint64_t end) {
  struct flock range = to_flock(type, start, end);
  return fcntl(fd, F_OFD_SETLK, &range);
}

/* Returns the number of the owner's locks, which exceeds `most` if not all could be listed. */
static int list_ranges(const struct owner *owner, struct claim *list, int most) {
  char line[256];
  int count = 0;
  snprintf(line, sizeof line, "self/fdinfo/%d", owner->fd);
  int fd = openat(PROC, line, O_RDONLY);
  FILE *facts = fd < 0 ? 0 : fdopen(fd, "r");
  if (!facts) return most + 1;
  while (count <= most && fgets(line, sizeof line, facts)) {
    char *type = find_word(line, 4), *end = find_word(line, 8);
    if (strncmp(line, "lock:", 5) || !*end || count++ == most) continue;
    uint64_t start = strtoull(find_word(line, 7), 0, 10);
    *list++ = (struct claim){owner->node, owner->handle, owner->id, start,
                             *end == 'E' ? INT64_MAX : strtoull(end, 0, 10), *type == 'W' ? F_WRLCK : F_RDLCK,
                             owner->is_flock ? FLOCK_CLAIM : RANGE_CLAIM};
  }
  return fclose(facts), count;
}

/* Returns as `list_ranges`. */
int list_locks(struct claim *list, int most) {
  int count = 0;
  for (int at = 0; at < owner_count && count <= most; at++) count += list_ranges(owners + at, list + count, most - count);
  return count;
}

int has_locks(void) { return owner_count; }

static int has_ranges_of(const struct owner *owner, uint64_t node) { return owner->node == node && !owner->is_flock; }

static struct exclusion *find_exclusion(uint64_t node) {
  struct exclusion *one = exclusions;
  while (one && one->node != node) one = one->next;
  return one;
}

static void end_exclusions(void) {
  for (struct exclusion **link = &exclusions, *one; (one = *link);) {
    int is_needed = is_mapped_here(one->node);
    for (int at = 0; at < owner_count; at++) is_needed |= has_ranges_of(owners + at, one->node);
    if (is_needed) link = &one->next;
    else *link = one->next, close(one->fd), close(one->substitute), free(one);
  }
}

/* Returns a descriptor of the substitute that has the owner's locks, or -1. */
static int copy_ranges(const struct owner *owner, int substitute) {
  struct claim ranges[MAX_MOVED_RANGES];
  int count = list_ranges(owner, ranges, MAX_MOVED_RANGES);
  int fd = count > MAX_MOVED_RANGES ? -1 : reopen(substitute, O_RDWR);
  for (struct claim *one = ranges; fd >= 0 && one < ranges + count; one++) {
    if (lock_range(fd, one->type, one->start, one->end)) close(fd), fd = -1;
  }
  return fd;
}

/* Has no effect while anyone has a write lock, so it is called at each request. The read lock on
 * the whole file covers the owners' locks while they move. */
void exclude_host_programs(int place, uint64_t node) {
  struct exclusion *one = find_exclusion(node) ? 0 : malloc(sizeof *one);
  if (!one) return;
  *one = (struct exclusion){exclusions, node, reopen(place, O_RDWR), memfd_create("locks", 0)};
  int copies[owner_count + 1], failed = one->substitute < 0 || lock_range(one->fd, F_RDLCK, 0, INT64_MAX);
  for (int at = 0; at < owner_count; at++) {
    copies[at] = -1;
    if (!failed && has_ranges_of(owners + at, node)) failed = (copies[at] = copy_ranges(owners + at, one->substitute)) < 0;
  }
  for (int at = 0; at < owner_count; at++) {
    if (copies[at] < 0) continue;
    if (!failed) dup2(copies[at], owners[at].fd);
    close(copies[at]);
  }
  if (failed) close(one->fd), close(one->substitute), free(one);
  else exclusions = one, lock_range(one->fd, F_WRLCK, 0, INT64_MAX);
}

static struct owner *find_owner(uint64_t node, const struct lock_request *lock) {
  for (int at = 0; at < owner_count; at++) {
    struct owner *one = owners + at;
    if (one->node == node && one->id == lock->owner && one->is_flock == lock->is_flock) return one;
  }
  return 0;
}

static struct owner *add_owner(int place, uint64_t node, const struct lock_request *lock) {
  struct exclusion *exclusion = lock->is_flock ? 0 : find_exclusion(node);
  if (exclusion) place = exclusion->substitute;
  if (!owners) owners = malloc(MAX_OWNERS * sizeof *owners);
  if (!owners || owner_count == MAX_OWNERS) return errno = ENOLCK, NULL;
  /* Only a write lock on a range needs write access, which keeps a file from being executed. */
  int fd = lock->is_flock || server.is_read_only ? -1 : reopen(place, O_RDWR);
  if (fd < 0) fd = reopen(place, O_RDONLY);
  if (fd < 0 && !server.is_read_only) fd = reopen(place, O_WRONLY);
  if (fd < 0) return errno = ENOLCK, NULL;
  owners[owner_count] = (struct owner){node, lock->handle, lock->owner, lock->range.pid, lock->is_flock, fd};
  return owners + owner_count++;
}

static void remove_owner(struct owner *owner) {
  close(owner->fd);
  *owner = owners[--owner_count];
}

/* Returns whether the owner has a lock on the file afterwards, or -1. */
static int set_lock(int place, uint64_t node, const struct lock_request *lock) {
  struct lock_range range = lock->range;
  struct owner *known = find_owner(node, lock);
  if (range.type == F_UNLCK) {
    if (!known) return 0;
    int is_part = !lock->is_flock && (range.start || range.end != INT64_MAX);
    if (is_part && lock_range(known->fd, F_UNLCK, range.start, range.end)) return -1;
    return (is_part && list_ranges(known, 0, 0)) || (remove_owner(known), 0);
  }
  struct owner *owner = known ? known : add_owner(place, node, lock);
  struct exclusion *exclusion = find_exclusion(node);
  if (!owner) return -1;
  int failed;
  /* A lock promises fresh data, which another kernel's mapping may hold back. */
  if (lock->is_flock) {
    failed = flock(owner->fd, LOCK_NB | (range.type == F_WRLCK ? LOCK_EX : LOCK_SH)) ||
             (is_mapped_elsewhere(place, node) && (errno = EIO));
  } else {
    failed = (is_mapped_elsewhere(place, node) && (errno = EIO)) ||
             (exclusion && range.type == F_WRLCK && lock_range(exclusion->fd, F_WRLCK, 0, INT64_MAX)) ||
             lock_range(owner->fd, range.type, range.start, range.end);
  }
  /* A failed conversion of an flock has released the earlier lock. */
  if (failed && (!known || lock->is_flock)) remove_owner(owner);
  return failed ? -1 : 1;
}

/* Returns 0 for a lock of another kernel's process. */
static uint32_t find_pid(const struct owner *asker, struct lock_range held) {
  struct claim ranges[MAX_MOVED_RANGES];
  for (struct owner *one = owners; one < owners + owner_count; one++) {
    int count = one != asker && has_ranges_of(one, asker->node) ? list_ranges(one, ranges, MAX_MOVED_RANGES) : 0;
    for (int at = 0; at < count && count <= MAX_MOVED_RANGES; at++) {
      if (ranges[at].start == held.start && ranges[at].end == held.end) return one->pid;
    }
  }
  return 0;
}

static int test_lock(int place, const struct lock_request *lock) {
  if (is_mapped_elsewhere(place, request.node)) return errno = EIO;
  struct owner *known = find_owner(request.node, lock), *owner = known ? known : add_owner(place, request.node, lock);
  struct flock found = to_flock(lock->range.type, lock->range.start, lock->range.end);
  if (!owner) return -1;
  int failed = fcntl(owner->fd, F_OFD_GETLK, &found);
  struct lock_range held = {found.l_start, found.l_len ? found.l_start + (found.l_len - 1) : INT64_MAX, found.l_type, 0};
  if (!failed && held.type != F_UNLCK) held.pid = find_pid(owner, held);
  if (!known) remove_owner(owner);
  out = mempcpy(out, &held, sizeof held);
  return failed;
}

int serve_lock(int place, struct reader body) {
  struct lock_request lock;
  if (body.end - body.at < sizeof lock) return errno = EINVAL;
  memcpy(&lock, body.at, sizeof lock);
  if (lock.range.start > lock.range.end || lock.range.end > INT64_MAX || lock.range.type > F_UNLCK) return errno = EINVAL;
  if (request.opcode == FUSE_GETLK) return test_lock(place, &lock);
  int holds = set_lock(place, request.node, &lock);
  if (holds < 0) return -1;
  end_exclusions();
  out = mempcpy(out, &holds, sizeof holds);
  return 0;
}

int restore_lock(int place, const struct claim *one) {
  struct lock_request lock = {one->handle, one->owner, {one->start, one->end, one->type, 0}, one->kind == FLOCK_CLAIM, 0};
  return set_lock(place, one->node, &lock) < 0;
}

/* Each close releases the locks of its process (FLUSH), and the last close those of the handle. */
void serve_close(struct reader body) {
  uint64_t handle = read_u64(&body), id = (read_u64(&body), read_u64(&body));
  int is_last = request.opcode != FUSE_FLUSH;
  if (is_last) release_mapping(request.node, handle);
  for (int at = owner_count; at--;) {
    struct owner *one = owners + at;
    if (one->node == request.node && (is_last ? one->handle == handle : one->id == id)) remove_owner(one);
  }
  end_exclusions();
}

void release_locks(void) {
  while (owner_count) remove_owner(owners);
  end_exclusions();
}
