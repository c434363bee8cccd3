/* Where the agent runs, and the folders that it keeps open. */
#define _GNU_SOURCE
#include "environment.h"
#include <fcntl.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

int is_in_guest, is_init, folder_count;
int tools_fd = -1, identity_fd = -1, proc_fd = -1;

char *read_identity(const char *name) {
  struct stat found;
  int fd = openat(identity_fd, name, O_RDONLY | O_CLOEXEC);
  char *text = fstat(fd, &found) ? 0 : calloc(1, found.st_size + 1);
  if (text) (void)!read(fd, text, found.st_size);
  close(fd);
  return text;
}
