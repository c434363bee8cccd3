#ifndef TIMING_H
#define TIMING_H

long now_ms(void);
/* `timeout_ms` is for poll, where -1 means none. */
void shorten_timeout(int *timeout_ms, long to_ms);

#endif
