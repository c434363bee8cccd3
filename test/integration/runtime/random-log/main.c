/*
 * Appends lines to a file without ever sleeping: the time, and random bytes that were drawn after
 * it. Every second line comes from the vDSO, if the kernel has getrandom there (since Linux 6.11).
 * The arguments are the file and, optionally, a real-time priority.
 */
#include <fcntl.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

enum { PERIOD_NS = 500000 };

/* Of musl, which is linked statically. */
void *__vdsosym(const char *version, const char *name);

static long now_ns(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000000000 + now.tv_nsec;
}

int main(int count, char **words) {
  long (*from_vdso)(void *, size_t, unsigned, void *, size_t) = __vdsosym("LINUX_2.6", "__vdso_getrandom");
  if (!from_vdso) from_vdso = __vdsosym("LINUX_2.6.39", "__kernel_getrandom");
  struct { uint32_t size, protection, flags, reserved[13]; } needs;
  void *state = 0;
  if (from_vdso && !from_vdso(0, 0, 0, &needs, ~0UL)) {
    state = mmap(0, needs.size, needs.protection, needs.flags, -1, 0);
  }
  if (count > 2 && syscall(SYS_sched_setscheduler, 0, SCHED_FIFO, &(int){atoi(words[2])})) return 1;
  int log = count > 1 ? open(words[1], O_WRONLY | O_CREAT | O_APPEND, 0644) : -1;
  for (long turn = 0; log >= 0; turn++) {
    long time = now_ns();
    uint64_t value;
    int is_vdso = state && turn % 2;
    long got = is_vdso ? from_vdso(&value, 8, 0, state, needs.size) : getrandom(&value, 8, 0);
    if (got != 8) break;
    dprintf(log, "%ld %s%lx\n", time, is_vdso ? "v" : "", value);
    while (now_ns() < time + PERIOD_NS) {}
  }
  return 1;
}
