/*
 * grow-volume FOLDER BLOCKS: lets the guest's kernel grow the ext4 file system that is mounted at
 * FOLDER. The kernel does this through the journal, so a crash leaves the file system whole.
 *
 * The daemon copies the program into a guest when it is needed. As a part of the agent, it would be
 * missing in the guests of existing templates.
 */
#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#define EXT4_IOC_RESIZE_FS _IOW('f', 16, uint64_t)
enum { ATTEMPTS = 500, PAUSE_US = 20000 };

int main(int count, char **words) {
  if (count != 3) return 2;
  uint64_t blocks = strtoull(words[2], 0, 10);
  int fd = open(words[1], O_RDONLY | O_DIRECTORY);
  for (int attempt = 0; fd >= 0 && attempt < ATTEMPTS; attempt++) {
    if (!ioctl(fd, EXT4_IOC_RESIZE_FS, &blocks)) return 0;
    /* The kernel learns of the drive's new size a moment after the host has changed it. */
    if (errno != ENOSPC) break;
    usleep(PAUSE_US);
  }
  puts(strerror(errno));
  return 1;
}
