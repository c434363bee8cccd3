#ifndef COPY_FILES_H
#define COPY_FILES_H

#define _GNU_SOURCE
#include "../replacement.h"

/* main.c */
/* Reports the error number and the path to the daemon, and exits. */
_Noreturn void fail(int error, const char *path);
/* Tells the daemon that the arguments are accepted, and that the transfer can begin. */
void report_ready(void);
/* Remembers a file with a name, which is copied. Returns the name of an earlier call, or 0. */
const char *remember_inode(const struct stat *, const char *name);
int is_remembered(const struct stat *);

/* input.c */
/* Returns 0 if the input has ended before. */
int read_input(void *to, size_t bytes);
/* Writes one file's content from the input. Returns an error number, EPIPE if it is cut off. */
int receive_content(int fd);

/* pack.c */
void pack(const char *folder, char **names);

/* unpack.c */
void unpack(const char *folder, int keeps_owners, uid_t, gid_t);

#endif
