#ifndef LOG_H
#define LOG_H

#include <stddef.h>
#include <stdint.h>

extern int log_fd, kernel_fd;
void log_begin(int fd);
void log_seek(uint64_t from);
void log_read(void);
enum log_source { FROM_OUTPUT, FROM_ERRORS, FROM_KERNEL };
extern int log_blocks;
void log_add(enum log_source, const uint8_t *bytes, size_t count);
void log_read_kernel(void);
void log_send(void);
int log_wants_more(void);
int log_is_told(void);
void log_taken(uint64_t to);

#endif
