/* Gives a guest that continues from a snapshot new time, randomness and names. */
#define _GNU_SOURCE
#include "cut-connections.h"
#include "environment.h"
#include "identity.h"
#include "kill.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include "reseed.h"
#include <fcntl.h>
#include <sys/ioctl.h>
#include <sys/timex.h>
#include <time.h>
#include <unistd.h>

/* From <linux/random.h>, which is not installed everywhere. */
enum { RNDADDENTROPY = 0x40085203, RNDRESEEDCRNG = 0x5207 };
struct pool { int entropy_bits, bytes; uint8_t data[MAX_ENTROPY_BYTES]; };

/* -1 outside of a guest. */
static int random_fd = -1;

/* Early, because the guest's programs may change /dev. */
void open_random(void) { random_fd = open("/dev/urandom", O_RDWR | O_CLOEXEC); }

/* Without entropy, the new key comes from the processor's generator or its counter. */
void reseed(struct reader *from) {
  read_u64(from), read_u64(from);
  struct pool pool;
  uint32_t bytes = read_u32(from);
  if (bytes <= sizeof pool.data && bytes <= from->end - from->at) {
    for (uint32_t i = 0; i < bytes; i++) pool.data[i] = *from->at++;
    pool.entropy_bits = bytes * 8;
    pool.bytes = bytes;
    ioctl(random_fd, RNDADDENTROPY, &pool);
  } else from->at = from->end;
  /* Otherwise the kernel would use its old key for up to a minute. */
  ioctl(random_fd, RNDRESEEDCRNG);
}

/* Seconds, nanoseconds, entropy, the identity, and which connections are still open. */
void renew(struct reader from) {
  struct reader time = from;
  struct timespec now = {.tv_sec = read_u64(&time)};
  now.tv_nsec = read_u64(&time);
  reseed(&from);
  if (is_in_guest && now.tv_sec > 0) clock_settime(CLOCK_REALTIME, &now);
  if (now.tv_sec > 0) advance_timeouts(now.tv_sec * 1000 + now.tv_nsec / 1000000);
  renew_identity(&from);
  enum kept_connections kept = read_u32(&from);
  send_frame(DONE, 0, 0, 0);
  /* Without a time, the guest has only been saved, and keeps running. */
  if (is_in_guest && now.tv_sec > 0 && kept != KEEPS_ALL && !is_unconnected) link_write(), reset_cut_connections(kept);
  is_unconnected = 0;
}

void tell_time(uint32_t id) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  uint64_t time[2] = {now.tv_sec, now.tv_nsec};
  send_frame(TIME, id, time, sizeof time);
}

/* Nanoseconds to add. Small amounts are spread, so that time never runs backwards for programs. */
void adjust_clock(struct reader from) {
  int64_t by = read_u64(&from);
  int is_step = read_u32(&from);
  struct timex change = {0};
  if (is_step) {
    change.modes = ADJ_SETOFFSET | ADJ_NANO;
    change.time.tv_sec = by / 1000000000;
    change.time.tv_usec = by % 1000000000;
    if (change.time.tv_usec < 0) change.time.tv_sec--, change.time.tv_usec += 1000000000;
  } else {
    change.modes = ADJ_OFFSET_SINGLESHOT;
    change.offset = by / 1000;
  }
  if (is_in_guest) adjtimex(&change);
}
