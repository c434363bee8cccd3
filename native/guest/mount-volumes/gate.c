/*
 * /dev/.await-mounts FOLDER [COMMAND...]: waits until the daemon deletes this program, enters the
 * folder again, and becomes the command. The agent mounts served files only beside a running
 * command, so a command that must find them begins here.
 */
#define _GNU_SOURCE
#include "../mounts.h"
#include "gate.h"
#include <poll.h>
#include <signal.h>
#include <sys/inotify.h>

enum { POLL_MS = 100 };

/* Process 1 would ignore the signal of a stop. */
static void end(int signal) { _exit(128 + signal); }

int pass_gate(char **words) {
  signal(SIGTERM, end);
  struct pollfd watch = {inotify_init1(IN_CLOEXEC), POLLIN, 0};
  int is_watched = inotify_add_watch(watch.fd, GATE, IN_ATTRIB) >= 0;
  struct stat gate;
  /* The kernel reports the deletion before the name is gone. */
  for (char events[4096]; !stat(GATE, &gate) && gate.st_nlink;) {
    if (poll(&watch, 1, is_watched ? -1 : POLL_MS) > 0) (void)!read(watch.fd, events, sizeof events);
  }
  if (make_mount_point(words[0], 0, 0, MAX_LINKS) || chdir(words[0])) return perror(words[0]), 126;
  if (!words[1]) return 0;
  execvp(words[1], words + 1);
  int code = errno == ENOENT ? 127 : 126;
  return perror(words[1]), code;
}
