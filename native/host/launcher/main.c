/*
 * Prepares a process for QEMU, and then becomes QEMU, so that the process keeps its number.
 *
 *   probe                              prints what this kernel can enforce
 *   enter CGROUP FILE=VALUE… -- CMD…   creates the cgroup with these settings, and enters it
 *   confine OPTION… -- CMD…            gives up everything that the options do not allow
 *   relay SOCKET [OTHER]               connects, sends descriptor 3 or a connection to the other
 *                                      socket, and relays for descriptor 0
 *   extents FILE                       prints the start and end of each part that is no hole
 *
 * Options of `confine`; relative paths begin at the working directory:
 *
 *   system=PATH    may read and run what is below, if it exists
 *   read=FILE      may read
 *   write=FILE     may read and write
 *   read-in=DIR    may read the files that are below it, now or later
 *   write-in=DIR   may also write those files, but create none
 *   scratch=DIR    creates the folder; may create, read and write regular files in it
 *   listen=SOCKET  passes a listener, as descriptor 7; the second as 8
 *   disk=SOCKET    passes a listener for the disk server, which the shim hands to QEMU
 *   monitor=FD     passes a socket as this descriptor, whose other end the shim gets
 *   shim=FILE      preloads the library of native/host/open-shim
 *   private=FILE   may read, and the shim turns requests to write into requests to read
 *   layer=FILE     passes the plan of a memory layer to the shim; each further one is a pack
 *   macs=DIR       like read-in, if it exists; the shim finds the MACs of disk layers there
 *   refusals=FD    has refused system calls logged by the spawner, whose socket this is
 */
#include "launcher.h"
#include "../open-shim/open-shim.h"
#include "../seccomp.h"
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The network filter passes 10 to 12. Descriptors from SPARE_FD on are nobody's. */
enum { FIRST_LISTENER = 7, LISTENERS = 2, SHIM_FD = 13, SPARE_FD = 32, FILE_FD = 3 };
/* Bounds the host's ports that one guest can take; see open-shim/sockets.c. */
enum { MAX_OPEN_FILES = 8192 };
/* From linux/prctl.h of Linux 6.4. */
enum { SET_MEMORY_MERGE = 67 };
/* From linux/capability.h, which musl does not bring. */
enum { CAPABILITY_VERSION = 0x20080522, DAC_OVERRIDE = 1 << 1 };
struct capability_header { uint32_t version, pid; };
struct capabilities { uint32_t effective, permitted, inheritable; };

void fail(const char *what) {
  fprintf(stderr, "launcher: %s: %s\n", what, strerror(errno));
  exit(2);
}

/* Returns what follows "name=" in the option, or 0 for another option. */
static const char *value_of(const char *option, const char *name) {
  size_t length = strlen(name);
  return strncmp(option, name, length) || option[length] != '=' ? 0 : option + length + 1;
}

static void inherit(int fd, int as) {
  if (fd == as ? fcntl(fd, F_SETFD, 0) : dup2(fd, as) < 0 || close(fd)) fail("a descriptor");
}

static void preload(const char *path) {
  char list[512];
  const char *others = getenv("LD_PRELOAD");
  int fd = open(path, O_RDONLY);
  if (fd < 0) fail(path);
  inherit(fd, SHIM_FD);
  /* By descriptor, because the variable cannot have a path with a blank or a colon. */
  snprintf(list, sizeof list, "/proc/self/fd/%d %s", SHIM_FD, others ? others : "");
  setenv("LD_PRELOAD", list, 1);
  allow_path(path, READ);
}

static void connect_monitor(int fd) {
  int pair[2];
  if (socketpair(AF_UNIX, SOCK_STREAM, 0, pair)) fail("socketpair");
  int own = spare(pair[1]);
  inherit(pair[0], fd);
  inherit(own, OWN_MONITOR_FD);
  setenv(MONITOR_VARIABLE, "1", 1);
}

static int is_denied(const char *path, int flags) {
  int fd = path ? open(path, flags | O_CLOEXEC | O_NONBLOCK) : -1;
  if (fd >= 0) close(fd);
  return path && fd < 0 && errno == EACCES;
}

/*
 * A daemon that runs as root may keep its files where only a capability lets it in, such as in a
 * user's home. QEMU then keeps that one capability, and Landlock still limits its files.
 */
static void drop_capabilities(char **options, int count) {
  struct capability_header header = {CAPABILITY_VERSION, 0};
  struct capabilities had[2], kept[2] = {{0}};
  if (syscall(SYS_capget, &header, had)) fail("capget");
  if (!had[0].permitted && !had[1].permitted) return;
  kept[0].permitted = had[0].permitted & DAC_OVERRIDE;
  if (syscall(SYS_capset, &header, kept)) fail("capset");
  int is_needed = 0;
  for (int at = 0; at < count; at++) {
    is_needed |= is_denied(value_of(options[at], "read"), O_RDONLY);
    is_needed |= is_denied(value_of(options[at], "private"), O_RDONLY);
    is_needed |= is_denied(value_of(options[at], "write"), O_RDWR);
    is_needed |= is_denied(value_of(options[at], "write-in"), O_RDONLY);
  }
  kept[0].effective = kept[0].permitted = is_needed ? kept[0].permitted : 0;
  if (syscall(SYS_capset, &header, kept)) fail("capset");
}

static void limit_open_files(void) {
  struct rlimit files;
  if (getrlimit(RLIMIT_NOFILE, &files)) fail("getrlimit");
  /* The hard limit too, up to which QEMU raises the other one. */
  if (files.rlim_max > MAX_OPEN_FILES) files.rlim_max = MAX_OPEN_FILES;
  files.rlim_cur = files.rlim_max;
  if (setrlimit(RLIMIT_NOFILE, &files)) fail("setrlimit");
}

static void confine(char **options, int count) {
  int spawner = -1, listeners = 0, layer_files = 0;
  for (int at = 0; at < count; at++) {
    const char *option = options[at], *value;
    if ((value = value_of(option, "system"))) allow_path(value, SYSTEM);
    else if ((value = value_of(option, "read"))) allow_path(value, READ);
    else if ((value = value_of(option, "write"))) allow_path(value, WRITE);
    else if ((value = value_of(option, "read-in"))) allow_path(value, READ_FOLDER);
    else if ((value = value_of(option, "write-in"))) allow_path(value, WRITE_FOLDER);
    else if ((value = value_of(option, "shim"))) preload(value);
    else if ((value = value_of(option, "monitor"))) connect_monitor(atoi(value));
    else if ((value = value_of(option, "private"))) {
      allow_path(value, READ);
      setenv(PRIVATE_FILE_VARIABLE, value, 1);
    } else if ((value = value_of(option, "layer")) && layer_files <= MAX_PACKS) {
      int fd = open(value, O_RDONLY);
      if (fd < 0) fail(value);
      inherit(fd, PLAN_FD + layer_files++);
      setenv(LAYER_VARIABLE, "1", 1);
    } else if ((value = value_of(option, "macs"))) {
      if (!access(value, F_OK)) allow_path(value, READ_FOLDER);
      setenv(MACS_VARIABLE, value, 1);
    } else if ((value = value_of(option, "scratch"))) {
      if (mkdir(value, 0750) && errno != EEXIST) fail(value);
      allow_path(value, SCRATCH);
    } else if ((value = value_of(option, "listen")) && listeners < LISTENERS) {
      inherit(listen_at(value), FIRST_LISTENER + listeners++);
    } else if ((value = value_of(option, "disk"))) {
      inherit(listen_at(value), DISK_FD);
      setenv(DISK_VARIABLE, "1", 1);
    } else if ((value = value_of(option, "refusals"))) spawner = atoi(value);
    else errno = EINVAL, fail(option);
  }
  limit_open_files();
  /* systemd's MemoryKSM is inherited, and would merge the pages of guests. Fails without that feature. */
  prctl(SET_MEMORY_MERGE, 0L, 0L, 0L, 0L);
  /* Also keeps root from getting its capabilities back when it runs a program. */
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0)) fail("no_new_privs");
  drop_capabilities(options, count);
  restrict_files();
  restrict_calls(spawner);
}

int spare(int fd) {
  int moved = fd < 0 ? fd : fcntl(fd, F_DUPFD_CLOEXEC, SPARE_FD);
  if (fd >= 0) close(fd);
  return moved;
}

static void print_extents(const char *path) {
  int fd = open(path, O_RDONLY);
  if (fd < 0) fail(path);
  for (off_t start, end = 0; (start = lseek(fd, end, SEEK_DATA)) >= 0;) {
    if ((end = lseek(fd, start, SEEK_HOLE)) < 0) fail(path);
    printf("%lld %lld\n", (long long)start, (long long)end);
  }
  if (errno != ENXIO || fflush(stdout)) fail(path);
}

int main(int count, char **words) {
  const char *command = count > 1 ? words[1] : "";
  if (!strcmp(command, "probe")) {
    prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
    printf("{\"landlock\":%d,\"seccomp\":%s}\n", landlock_version(), has_seccomp() ? "true" : "false");
    return 0;
  }
  if (!strcmp(command, "relay") && count == 3) return relay(words[2], FILE_FD, 0), 0;
  if (!strcmp(command, "relay") && count == 4) return relay(words[2], connect_to(words[3]), 0), 0;
  if (!strcmp(command, "extents") && count == 3) return print_extents(words[2]), 0;
  int end = 2;
  while (end < count && strcmp(words[end], "--")) end++;
  errno = EINVAL;
  if (end + 1 >= count) fail("the command line");
  if (!strcmp(command, "enter") && end > 2) enter_cgroup(words[2], words + 3, end - 3);
  else if (!strcmp(command, "confine")) confine(words + 2, end - 2);
  else fail(command);
  execvp(words[end + 1], words + end + 1);
  fail(words[end + 1]);
}
