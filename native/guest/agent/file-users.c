/* Finds out from /proc which processes use a file. FUSE does not tell its server about mmap. */
#define _GNU_SOURCE
#include "environment.h"
#include "file-users.h"
#include "helpers.h"
#include "words.h"
#include <dirent.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

enum { CACHED_ATTRIBUTES = 0x4000, PROBE_MS = 2000 };

/* Waits for no FUSE server. Returns zeros for a missing file. */
struct file_id identify_file(int folder, const char *path) {
  struct { uint64_t before[4], inode, between[12]; uint32_t major, minor; uint64_t after[14]; } found;
  if (syscall(SYS_statx, folder, path, AT_EMPTY_PATH | CACHED_ATTRIBUTES, 0, &found)) return (struct file_id){0, 0};
  return (struct file_id){makedev(found.major, found.minor), found.inode};
}

static int is_same_file(struct file_id a, struct file_id b) { return a.device == b.device && a.inode == b.inode; }

static struct file_id identify_program(int proc, int pid) {
  char name[32];
  snprintf(name, sizeof name, "%d/exe", pid);
  return identify_file(proc, name);
}

int is_own_program(int proc, int pid) {
  return is_same_file(identify_program(proc, pid), identify_file(proc, "self/exe"));
}

/* Inode 0 stands for any file of the device. Only an inode's low half is compared, which is also that
 * of its FUSE node. `path` is for btrfs and overlayfs, whose mappings name another device. */
int maps_for_writing(int proc, int pid, struct file_id file, const char *path) {
  char line[PATH_MAX + 128];
  unsigned major, minor, found = 0;
  unsigned long long inode;
  snprintf(line, sizeof line, "%d/maps", pid);
  int fd = openat(proc, line, O_RDONLY);
  FILE *maps = fd < 0 ? 0 : fdopen(fd, "r");
  if (!maps) return 0;
  while (!found && fgets(line, sizeof line, maps)) {
    char *access = strchr(line, ' ');
    if (!access || strlen(access) < 5 || access[2] != 'w' || access[4] != 's') continue;
    char *colon;
    major = strtoul(find_word(line, 3), &colon, 16);
    if (*colon != ':') continue;
    minor = strtoul(colon + 1, 0, 16);
    inode = strtoull(find_word(line, 4), 0, 10);
    found = (!file.inode || (uint32_t)inode == (uint32_t)file.inode) &&
            (makedev(major, minor) == file.device || (*path && strstr(line, path)));
  }
  return fclose(maps), found;
}

DIR *open_folder_at(int parent, const char *name) {
  int fd = openat(parent, name, O_RDONLY | O_DIRECTORY);
  return fd < 0 ? 0 : fdopendir(fd);
}

/* The mode of a descriptor's link shows its access. */
static int could_map(int proc, int pid, struct file_id file) {
  char name[32];
  struct stat link;
  int found = 0;
  snprintf(name, sizeof name, "%d/fd", pid);
  DIR *links = open_folder_at(proc, name);
  if (!links) return 0;
  for (struct dirent *one; !found && (one = readdir(links));) {
    found = is_same_file(identify_file(dirfd(links), one->d_name), file) &&
            !fstatat(dirfd(links), one->d_name, &link, AT_SYMLINK_NOFOLLOW) && (link.st_mode & 0600) == 0600;
  }
  return closedir(links), found;
}

/* Reports whether another program of this kernel has mapped the file for writing, or could do so. */
int has_local_writer(int proc, int place, int only_mappings) {
  char name[32], path[PATH_MAX] = "";
  struct file_id file = identify_file(place, ""), own = identify_file(proc, "self/exe");
  int found = 0;
  snprintf(name, sizeof name, "self/fd/%d", place);
  if (only_mappings) (void)!readlinkat(proc, name, path, sizeof path - 1);
  DIR *processes = open_folder_at(proc, ".");
  if (!processes) return 1;
  for (struct dirent *one; !found && (one = readdir(processes));) {
    int pid = atoi(one->d_name);
    struct file_id program = pid ? identify_program(proc, pid) : own;
    if (!program.inode || is_same_file(program, own)) continue;
    found = (!only_mappings && could_map(proc, pid, file)) || maps_for_writing(proc, pid, file, path);
  }
  return closedir(processes), found;
}

/* `maps_for_writing` for the agent. A process may keep its list of mappings locked until the agent
 * passes a response on, so a helper reads the list, and the wait is limited. */
int probe_mapping(int pid, struct file_id file) {
  static int helper = -1;
  struct { struct file_id file; int64_t pid; } question = {file, pid};
  char is_mapped = 0;
  int both[2];
  if (helper < 0) {
    if (socketpair(AF_UNIX, SOCK_SEQPACKET | SOCK_CLOEXEC, 0, both)) return 0;
    if (!fork_helper(2, (int[]){both[1], proc_fd})) {
      while (read(0, &question, sizeof question) > 0) {
        is_mapped = maps_for_writing(1, question.pid, question.file, "");
        (void)!write(0, &is_mapped, 1);
      }
      _exit(0);
    }
    helper = both[0], close(both[1]);
  }
  if (write(helper, &question, sizeof question) < 0 || poll(&(struct pollfd){helper, POLLIN, 0}, 1, PROBE_MS) < 1 ||
      read(helper, &is_mapped, 1) < 1) {
    close(helper), helper = -1;
  }
  return is_mapped;
}
