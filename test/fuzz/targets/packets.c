/* Gives frames from the standard input to the network filter's parsers, without any network. Each
 * has two bytes of length before it, and is answered with one byte: whether it was understood. */
#include "netfilter.h"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

static time_t seconds;

/* These two replace getrandom and clock_gettime, so that samples can answer a question. */
ssize_t fixed_random(void *to, size_t bytes, unsigned flags) {
  memset(to, 7, bytes);
  return bytes;
}

int fixed_clock(clockid_t clock, struct timespec *time) {
  *time = (struct timespec){.tv_sec = seconds};
  return 0;
}

/* Returns memory of exactly the frame's size, so that the sanitizer sees each byte beyond it. */
static uint8_t *next_frame(size_t *bytes) {
  uint8_t head[2];
  if (fread(head, 1, 2, stdin) != 2) exit(0);
  uint8_t *frame = malloc(*bytes = get16(head));
  if (fread(frame, 1, *bytes, stdin) != *bytes) exit(0);
  return frame;
}

int main(void) {
  const char *const lines[][2] = {
    {"rules", "node"}, {"redirect", "0"}, {"end", ""}, {"rules", "guest"}, {"domain", "*.test 0"},
    {"net", "00000000000000000000ffffc6336400 121 0 0"}, {"otherwise", "1 0"}, {"end", ""},
  };
  for (size_t at = 0; at < sizeof lines / sizeof *lines; at++)
    if (!take_rule(lines[at][0], lines[at][1])) return 1;
  size_t question_bytes, bytes, answer_bytes;
  uint8_t *question = next_frame(&question_bytes), answer[ANSWER_BYTES];
  for (;;) {
    uint8_t *frame = next_frame(&bytes);
    struct packet one;
    /* Ends a hang, and lets everything expire that earlier frames have left. */
    alarm(60), seconds += 10000;
    from_guest(question, question_bytes, answer, &answer_bytes);
    to_guest(frame, bytes, answer, &answer_bytes);
    from_guest(frame, bytes, answer, &answer_bytes);
    while (next_syn(&answer_bytes) || next_fallback(&answer_bytes));
    putchar(read_packet(&one, frame, bytes)), fflush(stdout);
    alarm(0), free(frame);
  }
}
