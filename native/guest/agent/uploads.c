/* Ends the uploads that the agent writes itself. */
#define _GNU_SOURCE
#include "../replacement.h"
#include "uploads.h"
#include <stdlib.h>

int finish_upload(struct replacement *file) {
  return finish_replacement(file, (struct timespec){.tv_nsec = UTIME_NOW});
}

void close_upload(struct replacement *file) {
  close_replacement(file);
  free(file);
}
