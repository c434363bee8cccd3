/* Counts the bytes that pass, and limits their rate. Packets above the rate wait; none is dropped. */
#include "netfilter.h"

/* A side may be ahead of its rate by what it may send in this time. */
enum { BURST_NS = 100000000, MILLISECOND_NS = 1000000, SECOND_NS = 1000000000 };

uint64_t passed_bytes[SIDES];
static uint64_t rate;
/* When all that a side has sent would have passed at exactly the rate, in nanoseconds. */
static int64_t due[SIDES];

void set_rate(uint64_t bytes_per_second) { rate = bytes_per_second; }

void count_packet(int side, size_t bytes) {
  passed_bytes[side] += bytes;
  if (!rate) return;
  int64_t time = now_us() * 1000;
  if (due[side] < time) due[side] = time;
  due[side] += bytes * SECOND_NS / rate;
}

int rate_delay(int side) {
  int64_t early = rate ? due[side] - BURST_NS - now_us() * 1000 : 0;
  return early > 0 ? early / MILLISECOND_NS + 1 : 0;
}
