/* Lets only one kernel map a file for writing, because each kernel has its own copy of the pages.
 * The first session that opens a file to read and write reserves the mapping. Other sessions open the
 * file without a cache, and their kernels then refuse shared mappings. */
#define _GNU_SOURCE
#include "file-users.h"
#include "session.h"
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/fanotify.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { CLOSE_RANGE = 436, MAX_RESERVATIONS = 16384 };

static struct reservation {
  struct reservation *next;
  uint64_t node, handle;
  uint64_t unique;              /* of the request that has opened the handle */
  int name;                     /* descriptors; a file's handles have duplicates of one socket */
  int mapped_name, guarded;     /* -1 until the guest maps the file */
} *reservations;
static int reservation_count, guard = -1;

static struct reservation *find_reservation(uint64_t node, int is_mapped) {
  struct reservation *one = reservations;
  while (one && (one->node != node || (is_mapped && one->mapped_name < 0))) one = one->next;
  return one;
}

int is_mapped_here(uint64_t node) { return !!find_reservation(node, 1); }

int is_mapped_elsewhere(int place, uint64_t node) {
  if (find_reservation(node, 0)) return 0;
  struct file_id file = identify_file(place, "");
  return is_name_bound("mapped", file.device, file.inode);
}

/* A lease is a quick proof that nobody has the file open for writing. */
static int has_writer_in_guest(int place) {
  int fd = reopen(place, O_RDONLY), is_unused = fd >= 0 && !fcntl(fd, F_SETLEASE, F_RDLCK);
  close(fd);
  return !is_unused && has_local_writer(PROC, place, 0);
}

static struct reservation *reserve(int place, uint64_t node, uint64_t handle, uint64_t unique) {
  struct reservation *one, *other = find_reservation(node, 0);
  for (one = other; one; one = one->next) {
    /* A repeated request may have opened another handle. */
    if (one->node == node && (one->handle == handle || (unique && one->unique == unique))) return one->handle = handle, one;
  }
  if (server.is_read_only || reservation_count == MAX_RESERVATIONS) return 0;
  struct file_id file = identify_file(place, "");
  int name = other ? dup(other->name) : bind_name("reserved", file.device, file.inode);
  if (name < 0 || (!other && server.device && has_writer_in_guest(place)) || !(one = malloc(sizeof *one))) {
    return close(name), NULL;
  }
  *one = (struct reservation){reservations, node, handle, unique, name, -1, -1};
  reservation_count++;
  return reservations = one;
}

int reserve_mapping(int place, uint64_t node, uint64_t handle) {
  return reserve(place, node, handle, request.unique) ? 0 : (errno = EBUSY);
}

/* Nothing can refuse an mmap in the guest that has the disk, so this process refuses the open. */
static void run_guard(void) {
  struct fanotify_event_metadata event;
  prctl(PR_SET_PDEATHSIG, SIGKILL);
  dup2(guard, 0);
  syscall(CLOSE_RANGE, STOP, ~0U, 0);
  for (;;) {
    if (read(0, &event, sizeof event) != sizeof event) continue;
    struct fanotify_response verdict = {event.fd, is_own_program(PROC, event.pid) ? FAN_ALLOW : FAN_DENY};
    (void)!write(0, &verdict, sizeof verdict);
    close(event.fd);
  }
}

static int guard_file(int fd) {
  if (guard < 0) {
    if ((guard = fanotify_init(FAN_CLASS_CONTENT | FAN_UNLIMITED_MARKS, O_RDONLY)) < 0) return -1;
    int pid = fork();
    if (!pid) run_guard();
    if (pid < 0) return close(guard), guard = -1;
  }
  return fanotify_mark(guard, FAN_MARK_ADD, FAN_OPEN_PERM, fd, 0);
}

static void end_mapping(struct reservation *one) {
  if (one->mapped_name < 0) return;
  close(one->mapped_name), one->mapped_name = -1;
  if (one->guarded < 0) return;
  if (!is_mapped_here(one->node)) fanotify_mark(guard, FAN_MARK_REMOVE, FAN_OPEN_PERM, one->guarded, 0);
  close(one->guarded), one->guarded = -1;
}

/* The guest has noticed a mapping. After a failure, that mapping must neither read nor write. */
int begin_mapping(int place, uint64_t node, uint64_t handle) {
  struct reservation *one = reserve(place, node, handle, 0), *other = find_reservation(node, 1);
  if (!one) return errno = EIO;
  if (one->mapped_name >= 0) return 0;
  struct file_id file = identify_file(place, "");
  one->mapped_name = other ? dup(other->mapped_name) : bind_name("mapped", file.device, file.inode);
  int failed = one->mapped_name < 0 || (server.device && guard_file(one->guarded = reopen(place, O_RDONLY)));
  if (!failed && !other) failed = server.device ? has_writer_in_guest(place) : has_local_writer(PROC, place, 1);
  return failed ? (end_mapping(one), errno = EIO) : 0;
}

/* Returns the number of all mappings, also if that exceeds `most`. */
int list_mappings(struct claim *list, int most) {
  int count = 0;
  for (struct reservation *one = reservations; one; one = one->next) {
    if (one->mapped_name < 0 || count++ >= most) continue;
    *list++ = (struct claim){.node = one->node, .handle = one->handle, .kind = MAPPING_CLAIM};
  }
  return count;
}

void release_mapping(uint64_t node, uint64_t handle) {
  struct reservation **link = &reservations, *one;
  while ((one = *link) && (one->node != node || one->handle != handle)) link = &one->next;
  if (!one) return;
  end_mapping(one);
  *link = one->next, reservation_count--;
  close(one->name), free(one);
}

void release_mappings(void) {
  while (reservations) release_mapping(reservations->node, reservations->handle);
}
