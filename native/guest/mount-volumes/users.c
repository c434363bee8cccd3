/* Finds out whether the programs of a restored guest use what a mount would hide. */
#define _GNU_SOURCE
#include "../mounts.h"
#include "users.h"
#include <dirent.h>
#include <mntent.h>
#include <stdlib.h>

/* From Linux 5.12. An earlier kernel refuses the flag. */
enum { OPENAT2 = 437, RESOLVE_CACHED = 0x20 };
enum { TMPFS_MAGIC = 0x01021994 };
#define RAMFS_MAGIC 0x858458f6U

/* A program that has read a file, or has found a file missing, keeps nothing open. But the kernel
 * remembers each name that was looked up, so a name that it does not know was not needed. */
int check_unvisited(char *path) {
  char names[strlen(path) + 1], inside[sizeof names + 2];
  int folder = open("/.", O_PATH);
  for (char *name = strtok(strcpy(names, path), "/"), *next; name; name = next) {
    uint64_t how[3] = {O_PATH | O_NOFOLLOW, 0, RESOLVE_CACHED};
    int known = syscall(OPENAT2, folder, name, how, sizeof how);
    if (known < 0 && errno != ENOENT) return 0;
    if (known < 0 || !(next = strtok(0, "/"))) break;
    /* The dot makes the kernel load the folder's ACL, without which no look-up in it is cached. */
    sprintf(inside, "%s/.", name);
    if ((folder = openat(folder, inside, O_PATH)) < 0) return 0;
  }
  return errno = EBUSY;
}

/* For a folder that the agent itself looks up. /proc was mounted when the command started. */
int check_unchanged(char *path) {
  struct stat folder, start;
  if (stat(path, &folder) || stat("/proc", &start)) return 0;
  int64_t seconds = folder.st_ctime - start.st_ctime;
  return (seconds ? seconds > 0 : folder.st_ctim.tv_nsec > start.st_ctim.tv_nsec) && (errno = EBUSY);
}

static int is_within(const char *inner, const char *outer) {
  size_t length = strlen(outer);
  return !strncmp(inner, outer, length) && (!inner[length] || inner[length] == '/');
}

/* A snapshot keeps the served mounts of its sandbox, in which each call would wait for a client. */
static int is_served(const char *path) {
  FILE *table = setmntent("/proc/self/mounts", "r");
  int found = 0;
  for (struct mntent *mount; table && !found && (mount = getmntent(table));) {
    found = !strcmp(mount->mnt_fsname, "client") && is_within(path, mount->mnt_dir);
  }
  if (table) endmntent(table);
  return found;
}

static int read_link(int folder, const char *name, char target[PATH_MAX]) {
  ssize_t length = readlinkat(folder, name, target, PATH_MAX - 1);
  return length < 0 || (target[length] = 0);
}

/* The agent's reapers and its idle shell have the image's working folder, and never use it. */
static int is_agent_process(int process) {
  char program[PATH_MAX];
  struct statfs system;
  if (read_link(process, "exe", program) || (strncmp(program, "/agent", 6) && !strstr(program, "/bin/busybox"))) return 0;
  int fd = openat(process, "exe", O_PATH), failed = fstatfs(fd, &system);
  close(fd);
  return !failed && (system.f_type == TMPFS_MAGIC || (uint32_t)system.f_type == RAMFS_MAGIC);
}

/* The same path names another file for a process with its own root, and none after a deletion. */
static int leads_below(int folder, const char *link, const char *outer, char target[PATH_MAX]) {
  struct stat used, named;
  if (read_link(folder, link, target) || !is_within(target, outer) || is_served(target)) return 0;
  return !fstatat(folder, link, &used, 0) && !stat(target, &named) && used.st_dev == named.st_dev &&
         used.st_ino == named.st_ino;
}

static int any_leads_below(int process, const char *name, const char *outer, char target[PATH_MAX]) {
  DIR *links = fdopendir(openat(process, name, O_RDONLY | O_DIRECTORY));
  int found = 0;
  for (struct dirent *link; links && !found && (link = readdir(links));) {
    found = leads_below(dirfd(links), link->d_name, outer, target);
  }
  if (links) closedir(links);
  return found;
}

/* Prints a process that has its working folder, an open file or a mapped file below the path. */
int check_unused(char *path) {
  char outer[PATH_MAX], target[PATH_MAX], link[32];
  int place = is_served(path) ? -1 : open(path, O_PATH);
  snprintf(link, sizeof link, "/proc/self/fd/%d", place);
  if (place < 0 || read_link(AT_FDCWD, link, outer) || close(place)) return 0;
  DIR *processes = opendir("/proc");
  for (struct dirent *entry; processes && (entry = readdir(processes));) {
    int pid = atoi(entry->d_name);
    int process = pid > 0 && pid != getpid() ? openat(dirfd(processes), entry->d_name, O_PATH) : -1;
    if (process < 0) continue;
    int is_user = leads_below(process, "cwd", outer, target) || any_leads_below(process, "fd", outer, target) ||
                  any_leads_below(process, "map_files", outer, target);
    if (is_user && !is_agent_process(process)) {
      char name[32] = "";
      (void)!read(openat(process, "comm", O_RDONLY), name, sizeof name - 1);
      printf("%.*s uses %.256s\n", (int)strcspn(name, "\n"), name, target);
      return errno = EBUSY;
    }
    close(process);
  }
  if (processes) closedir(processes);
  return 0;
}
