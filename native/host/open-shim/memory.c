/*
 * The guest's memory, which QEMU maps copy-on-write from a file that other VMs share: puts the pages
 * of a memory layer over that mapping, and lets a balloon give pages back without changing the file.
 */
#define _GNU_SOURCE
#include "memory.h"
#include "open-shim.h"
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#undef mmap64
#undef fallocate64
#define PAGE_BYTES 4096L
/* Has a byte other than 0 for each page that the balloon has given back. */
#define DROPPED_FILE "scratch/dropped"

/* An entry of the plan of qemu/memory/layer-plan.ts. Positions and lengths are in pages. */
struct step { uint32_t page, count, pack, pack_page, is_mapped; };

static struct stat memory_file;
static int dropped_fd = -1;

void note_memory_file(int fd) { syscall(SYS_fstat, fd, &memory_file); }

static int is_memory_file(int fd) {
  struct stat found;
  return fd >= 0 && memory_file.st_ino && !syscall(SYS_fstat, fd, &found) &&
         found.st_ino == memory_file.st_ino && found.st_dev == memory_file.st_dev;
}

static void *map(void *at, size_t bytes, int prot, int flags, int fd, off_t offset) {
  return (void *)syscall(SYS_mmap, at, bytes, (long)prot, (long)flags, (long)fd, offset);
}

/* A guest must never run with a part of its memory. */
static _Noreturn void fail(void) {
  perror("the memory layer could not be mapped");
  _exit(2);
}

static void copy(char *to, size_t bytes, int fd, off_t from) {
  for (long done; bytes; to += done, from += done, bytes -= done)
    if ((done = syscall(SYS_pread64, fd, to, bytes, from)) <= 0) fail();
}

static void put_layer(char *memory, size_t memory_bytes, int prot, int flags) {
  struct step steps[256];
  long got;
  for (off_t at = 0; (got = syscall(SYS_pread64, PLAN_FD, steps, sizeof steps, at)); at += got) {
    if (got < 0 || got % sizeof *steps) fail();
    for (const struct step *step = steps; step < steps + got / sizeof *steps; step++) {
      size_t offset = step->page * PAGE_BYTES, bytes = step->count * PAGE_BYTES;
      off_t from = step->pack_page * PAGE_BYTES;
      int fd = PLAN_FD + 1 + step->pack;
      if (offset + bytes > memory_bytes) fail();
      if (!step->is_mapped) copy(memory + offset, bytes, fd, from);
      else if (map(memory + offset, bytes, prot, flags, fd, from) == MAP_FAILED) fail();
    }
  }
  dropped_fd = syscall(SYS_openat, AT_FDCWD, DROPPED_FILE, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
}

void *mmap(void *at, size_t bytes, int prot, int flags, int fd, off_t offset) {
  void *memory = map(at, bytes, prot, flags, fd, offset);
  int is_guests = memory != MAP_FAILED && prot & PROT_WRITE && is_memory_file(fd);
  if (is_guests && getenv(LAYER_VARIABLE)) put_layer(memory, bytes, prot, flags | MAP_FIXED);
  return memory;
}

/* The next layer leaves these pages out. A failed write only makes that layer larger. */
static void note_dropped(off_t offset, off_t bytes) {
  char marks[1024];
  memset(marks, 1, sizeof marks);
  off_t end = (offset + bytes) / PAGE_BYTES;
  for (off_t page = (offset + PAGE_BYTES - 1) / PAGE_BYTES; page < end; page += sizeof marks) {
    size_t count = end - page < sizeof marks ? end - page : sizeof marks;
    syscall(SYS_pwrite64, dropped_fd, marks, count, page);
  }
}

/*
 * For a page that the balloon reports as free, QEMU punches a hole into the memory file, and only
 * after a success drops its private copy. The file is read-only here, so success is only reported.
 * The page then reads as in the base or layer, and not as zeros: a balloon needs `page-poison=off`.
 */
int fallocate(int fd, int mode, off_t offset, off_t bytes) {
  if (!(mode & FALLOC_FL_PUNCH_HOLE) || !is_memory_file(fd))
    return syscall(SYS_fallocate, fd, mode, offset, bytes);
  if (dropped_fd >= 0) note_dropped(offset, bytes);
  return 0;
}

void *mmap64(void *, size_t, int, int, int, off_t) __attribute__((alias("mmap")));
int fallocate64(int, int, off_t, off_t) __attribute__((alias("fallocate")));
