#ifndef PROCESSES_H
#define PROCESSES_H

#include "payload.h"
#include "streams.h"
#include <stdint.h>

void start_process(uint32_t id, struct reader);
void finish_start(struct stream *);
void list_processes(void);
void leave_host(void);
void reap(void);
void tell_ends(void);
void add_work(uint32_t id, int pid, int output);
void power_off(void);

#endif
