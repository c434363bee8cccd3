#ifndef DESCRIPTORS_H
#define DESCRIPTORS_H

#include <stddef.h>

/* These two return an error number, or 0. */
int write_at(int folder, const char *name, const char *text);
int write_text(const char *path, const char *text);
void read_at(int folder, const char *name, char *text, size_t size);
void unblock(int fd);

#endif
