/* Brings processors and blocks of memory online or offline. Runs as an operation on files. */
#define _GNU_SOURCE
#include "descriptors.h"
#include "payload.h"
#include "size.h"
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>
#include <unistd.h>

#define MEMORY "/sys/devices/system/memory"
/* 128 MiB, as the kernel writes it. The host counts in such blocks. */
#define BLOCK_SIZE_TEXT "8000000\n"
enum { MAX_BLOCKS = 1024, PAGES_PER_BLOCK = 32768, OFFLINE_LIMIT_S = 2 };
enum block_state { ABSENT, OFFLINE, ONLINE };

static int begins_with(const char *path, const char *wanted) {
  char text[16] = "";
  int fd = open(path, O_RDONLY | O_CLOEXEC);
  if (fd >= 0) (void)!read(fd, text, sizeof text - 1), close(fd);
  return !strncmp(text, wanted, strlen(wanted));
}

static int set_processors(uint32_t wanted) {
  char path[64];
  for (uint32_t number = 1;; number++) {
    snprintf(path, sizeof path, "/sys/devices/system/cpu/cpu%u/online", number);
    /* The kernel ignores the state that a processor has already. */
    int error = write_text(path, number < wanted ? "1" : "0");
    if (error == ENOENT) return number < wanted ? ENODEV : 0;
    if (error) return error;
  }
}

static const char *block_file(int number, const char *name) {
  static char path[80];
  snprintf(path, sizeof path, MEMORY "/memory%d/%s", number, name);
  return path;
}

/* Returns how many blocks are online. */
static uint32_t list_blocks(uint8_t *states) {
  uint32_t online = 0;
  DIR *folder = opendir(MEMORY);
  for (struct dirent *one; folder && (one = readdir(folder));) {
    int number = strncmp(one->d_name, "memory", 6) ? MAX_BLOCKS : atoi(one->d_name + 6);
    if (number >= MAX_BLOCKS) continue;
    states[number] = begins_with(block_file(number, "online"), "1") ? ONLINE : OFFLINE;
    online += states[number] == ONLINE;
  }
  return online;
}

static void interrupt(int signal) { (void)signal; }

/* A block with pages of the kernel refuses, or keeps the kernel trying until a signal comes. */
static int take_offline(int number) {
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, 0);
  sigaction(SIGALRM, &(struct sigaction){.sa_handler = interrupt}, 0);
  alarm(OFFLINE_LIMIT_S);
  int error = write_text(block_file(number, "state"), "offline");
  alarm(0);
  return error;
}

static int set_memory(uint32_t wanted) {
  uint8_t states[MAX_BLOCKS] = {ABSENT};
  if (!begins_with(MEMORY "/block_size_bytes", BLOCK_SIZE_TEXT)) return ENODEV;
  uint32_t before = list_blocks(states), online = before;
  for (int number = 0; number < MAX_BLOCKS && online < wanted; number++) {
    if (states[number] != OFFLINE) continue;
    /* Not as movable memory, in which the kernel could keep nothing of its own. */
    int error = write_text(block_file(number, "state"), "online_kernel");
    if (error) return error;
    online++;
  }
  for (int number = MAX_BLOCKS - 1; number > 0 && online > wanted; number--) {
    if (states[number] == ONLINE && !take_offline(number)) online--;
  }
  if (online != wanted) return online < wanted ? ENODEV : EBUSY;
  /* The kernel computes these defaults when it mounts: half of the memory, and a file for each page. */
  char options[48];
  snprintf(options, sizeof options, "size=50%%,nr_inodes=%u", online * PAGES_PER_BLOCK / 2);
  if (online != before) mount(0, "/dev/shm", 0, MS_REMOUNT, options);
  return 0;
}

/* The number of processors, then that of blocks, or 0 to leave the memory as it is. */
int set_size(struct reader from) {
  uint32_t processors = read_u32(&from), blocks = read_u32(&from);
  int error = blocks ? set_memory(blocks) : 0;
  return error ? error : set_processors(processors);
}
