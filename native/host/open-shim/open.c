/*
 * A library that is preloaded into QEMU, so that it works with the few rights that the launcher
 * leaves it. The library enforces nothing. It names no C library, so it fits that of every host.
 */
#define _GNU_SOURCE
#include "../socket-requests.h"
#include "layers.h"
#include "memory.h"
#include "open-shim.h"
#include <dlfcn.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

#undef open64
#undef fopen64

/*
 * QEMU opens a memory file for writing even if it maps the file copy-on-write, and before 8.2 it
 * has no option against that. All sandboxes of a template share this file.
 */
static int open_file(const char *path, int flags, int mode) {
  const char *suffix = strrchr(path, '.');
  if (suffix && !strcmp(suffix, LAYER_SUFFIX)) flags = (flags & ~O_ACCMODE) | LAYER_FLAGS;
  const char *private = getenv(PRIVATE_FILE_VARIABLE);
  if (!private || strcmp(path, private)) return syscall(SYS_openat, AT_FDCWD, path, flags, mode);
  int fd = syscall(SYS_openat, AT_FDCWD, path, flags & ~(O_WRONLY | O_RDWR | O_CREAT | O_TRUNC), 0);
  if (fd >= 0) note_memory_file(fd);
  return fd;
}

int open(const char *path, int flags, ...) {
  va_list more;
  va_start(more, flags);
  int mode = flags & O_CREAT || (flags & O_TMPFILE) == O_TMPFILE ? va_arg(more, int) : 0;
  va_end(more);
  return open_file(path, flags, mode);
}

int __open_2(const char *path, int flags) { return open_file(path, flags, 0); }

/* libslirp reads this file when the guest connects to its name server. */
FILE *fopen(const char *restrict path, const char *restrict mode) {
  FILE *(*real)(const char *, const char *) = dlsym(RTLD_NEXT, "fopen");
  if (strcmp(path, "/etc/resolv.conf")) return real(path, mode);
  return fmemopen(PLACEHOLDER_RESOLVERS, sizeof PLACEHOLDER_RESOLVERS - 1, "r");
}

int open64(const char *, int, ...) __attribute__((alias("open")));
int __open64_2(const char *, int) __attribute__((alias("__open_2")));
FILE *fopen64(const char *restrict, const char *restrict) __attribute__((alias("fopen")));
