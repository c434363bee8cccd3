/* The agent's clock, and the timeout of its poll. */
#define _GNU_SOURCE
#include "timing.h"
#include <limits.h>
#include <time.h>

long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

void shorten_timeout(int *timeout_ms, long to_ms) {
  if (*timeout_ms < 0 || *timeout_ms > to_ms) *timeout_ms = to_ms < INT_MAX ? to_ms : INT_MAX;
}
