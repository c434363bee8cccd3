/*
 * Limits the files of the process with Landlock, which also keeps it from tracing other processes.
 * A rule belongs to a file and not to its name, so it holds when the VM's folder is renamed.
 */
#include "launcher.h"
#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

/* From linux/landlock.h, which musl does not bring. */
enum { CREATE_RULESET = 444, ADD_RULE, RESTRICT_SELF };
enum { GET_VERSION = 1, PATH_BENEATH = 1 };
enum {
  EXECUTE = 1 << 0, WRITE_FILE = 1 << 1, READ_FILE = 1 << 2, READ_DIR = 1 << 3, MAKE_REG = 1 << 8,
  ALL_OF_VERSION_1 = (1 << 13) - 1, REFER = 1 << 13, TRUNCATE = 1 << 14,
  OF_FILES = EXECUTE | WRITE_FILE | READ_FILE | TRUNCATE,
};
enum { SCOPE_ABSTRACT_SOCKETS = 1, SCOPE_SIGNALS = 2 };
struct ruleset { uint64_t files, network, scopes; };
struct rule { uint64_t rights; int32_t fd; } __attribute__((packed));

static const uint64_t rights_for[] = {
  [SYSTEM] = EXECUTE | READ_FILE | READ_DIR,
  [READ] = READ_FILE,
  [WRITE] = READ_FILE | WRITE_FILE | TRUNCATE,
  [READ_FOLDER] = READ_FILE,
  [WRITE_FOLDER] = READ_FILE | WRITE_FILE | TRUNCATE,
  [SCRATCH] = READ_FILE | WRITE_FILE | TRUNCATE | MAKE_REG,
};

int landlock_version(void) {
  static int version = -1;
  if (version < 0) version = syscall(CREATE_RULESET, 0, 0, GET_VERSION);
  /* Missing, switched off, or hidden by the system call filter of a container. */
  if (version < 0) version = 0;
  return version;
}

static uint64_t handled(void) {
  int version = landlock_version();
  return ALL_OF_VERSION_1 | (version >= 2 ? REFER : 0) | (version >= 3 ? TRUNCATE : 0);
}

static int ruleset(void) {
  static int fd = -1;
  if (fd >= 0) return fd;
  int has_scopes = landlock_version() >= LANDLOCK_WITH_SCOPES;
  /* An earlier kernel accepts the fields that it does not know while they are 0. */
  struct ruleset all = {handled(), 0, has_scopes ? SCOPE_ABSTRACT_SOCKETS | SCOPE_SIGNALS : 0};
  if ((fd = spare(syscall(CREATE_RULESET, &all, sizeof all, 0))) < 0) fail("Landlock");
  return fd;
}

void allow_path(const char *path, enum use use) {
  if (!landlock_version()) return;
  int rules = ruleset();
  struct rule rule = {rights_for[use] & handled(), open(path, O_PATH | O_CLOEXEC)};
  if (rule.fd < 0 && use == SYSTEM) return;
  struct stat found;
  if (rule.fd < 0 || fstat(rule.fd, &found)) fail(path);
  if (!S_ISDIR(found.st_mode)) rule.rights &= OF_FILES;
  else if (use == READ || use == WRITE) errno = EISDIR, fail(path);
  if (syscall(ADD_RULE, rules, PATH_BENEATH, &rule, 0)) fail(path);
  close(rule.fd);
}

void restrict_files(void) {
  if (landlock_version() && syscall(RESTRICT_SELF, ruleset(), 0)) fail("Landlock");
}
