/*
 * The least work of a guest for a copy of small files: only the system calls, without an archive.
 * copy-floor in|out FOLDER FOLDERS FILES BYTES
 */
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

static double now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1e3 + now.tv_nsec / 1e6;
}

/* Prints the milliseconds that the files took. */
int main(int count, char **words) {
  static char content[65536], name[32];
  if (count != 6) return 2;
  int is_in = !strcmp(words[1], "in"), folders = atoi(words[3]), files = atoi(words[4]), bytes = atoi(words[5]);
  double began = now_ms();
  if ((is_in && mkdir(words[2], 0755)) || chdir(words[2])) return 1;
  for (int at = 0; at < folders; at++) {
    sprintf(name, "folder-%d", at);
    if (is_in && mkdir(name, 0755)) return 1;
    int folder = open(name, O_RDONLY);
    for (int number = at; number < files; number += folders) {
      sprintf(name, "file-%d", number);
      int file = openat(folder, name, is_in ? O_WRONLY | O_CREAT | O_EXCL : O_RDONLY, 0644);
      int failed = is_in ? write(file, content, bytes) != bytes || futimens(file, (struct timespec[]){{1, 0}, {1, 0}})
                         : fstat(file, &(struct stat){0}) || read(file, content, bytes) != bytes;
      if (failed || close(file)) return 1;
    }
    close(folder);
  }
  printf("%.1f\n", now_ms() - began);
}
