/*
 * Copies files into and out of a guest. The daemon brings this program along, so it also serves the
 * guests of earlier releases. src/runtime/agent/file-transfers.ts is the other side.
 *
 *   write PATH MODE UID GID          replaces one file with the content on its input
 *   unpack FOLDER KEEPS UID GID      creates the entries on its input
 *   unpack ... ROOT                  does so with ROOT as its root folder, which no link can leave
 *   pack FOLDER NAME...              writes a tar archive
 *
 * The first byte of the output says that the transfer can begin. After a failure, the errors have
 * "NUMBER PATH".
 */
#include "copy-files.h"
#include <search.h>
#include <signal.h>
#include <stdlib.h>

void fail(int error, const char *path) {
  fprintf(stderr, "%d %s", error, path);
  exit(1);
}

void report_ready(void) {
  if (write(1, "+", 1) != 1) exit(1);
}

struct inode { dev_t device; ino_t number; char name[]; };
static void *inodes;

static int compare_inodes(const void *left, const void *right) {
  return memcmp(left, right, sizeof(struct inode));
}

const char *remember_inode(const struct stat *file, const char *name) {
  struct inode *new = malloc(sizeof *new + strlen(name) + 1), **found;
  if (!new) fail(ENOMEM, name);
  *new = (struct inode){file->st_dev, file->st_ino};
  strcpy(new->name, name);
  if (!(found = tsearch(new, &inodes, compare_inodes))) fail(ENOMEM, name);
  if (*found == new) return 0;
  free(new);
  return (*found)->name;
}

int is_remembered(const struct stat *file) {
  return !!tfind(&(struct inode){file->st_dev, file->st_ino}, &inodes, compare_inodes);
}

static void write_file(const char *path, int mode, int uid, int gid) {
  struct replacement file;
  int error = begin_write(&file, path, mode, uid, gid);
  if (!error) {
    fcntl(file.content, F_SETFL, 0);
    report_ready();
    error = receive_content(file.content);
  }
  if (!error) error = finish_replacement(&file, (struct timespec){.tv_nsec = UTIME_NOW});
  close_replacement(&file);
  if (error) fail(error, "");
}

int main(int count, char **words) {
  /* The reader of a named pipe may leave. */
  signal(SIGPIPE, SIG_IGN);
  if (count == 7 && !strcmp(words[1], "unpack") && (chroot(words[--count]) || chdir("/"))) fail(errno, "");
  if (count > 3 && !strcmp(words[1], "pack")) pack(words[2], words + 3);
  else if (count != 6) fail(EINVAL, "");
  else if (!strcmp(words[1], "write")) write_file(words[2], atoi(words[3]), atoll(words[4]), atoll(words[5]));
  else unpack(words[2], atoi(words[3]), atoll(words[4]), atoll(words[5]));
  return 0;
}
