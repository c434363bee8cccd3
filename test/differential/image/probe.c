// Reads one file operation a line, and prints one line with its result. The same program runs in
// guests and on the host. `probe FOLDER` begins there; `probe --list PATH...` only describes files.
#define _GNU_SOURCE
#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <sys/xattr.h>
#include <unistd.h>

#define SLOTS 4
#define MAX_BYTES (1 << 24)
#define MAX_WORDS 32
#define USER 1234
// Steps set only earlier times. Later times come from a clock, and cannot be compared.
#define MAX_SET_TIME 1500000000
#define IS(name) (strcmp(word[0], name) == 0)

static struct slot {
  int fd;
  char *mapping;
} slots[SLOTS];
static char buffer[MAX_BYTES];
static int shows_times = 1;

static sigjmp_buf before_copy;

static void leave_copy(int signal) { siglongjmp(before_copy, signal); }

// Reports the SIGBUS of a mapping as EIO.
static long copy_mapped(char *to, const char *from, long count) {
  if (sigsetjmp(before_copy, 1)) return errno = EIO, -1;
  memcpy(to, from, count);
  return count;
}

static void print_error(void) { printf("error: %s", strerror(errno)); }

// Run-length encoding keeps the content both complete and readable.
static long print_bytes(const char *bytes, long count) {
  for (long at = 0, end; at < count; at = end) {
    for (end = at + 1; end < count && bytes[end] == bytes[at];) end++;
    printf(bytes[at] > ' ' ? "%c" : "\\%02hhx", bytes[at]);
    if (end - at > 1) printf("{%ld}", end - at);
  }
  return count < 0 ? -1 : 0;
}

static void print_content(int fd) {
  if (print_bytes(buffer, pread(fd, buffer, MAX_BYTES, 0)) < 0) print_error();
}

static void print_attributes(const struct stat *s) {
  printf("%o %d:%d ", s->st_mode, s->st_uid, s->st_gid);
  if (!S_ISDIR(s->st_mode)) printf("size=%ld links=%ld ", (long)s->st_size, (long)s->st_nlink);
  if (shows_times && s->st_mtime <= MAX_SET_TIME)
    printf("time=%ld.%09ld ", (long)s->st_mtime, s->st_mtim.tv_nsec);
}

static mode_t print_entry(const char *path) {
  struct stat s;
  if (lstat(path, &s) < 0) {
    if (errno != ENOENT && errno != ENOTDIR) printf("\t%s error: %s", path, strerror(errno));
    return 0;
  }
  printf("\t%s ", path);
  print_attributes(&s);
  if (S_ISLNK(s.st_mode)) print_bytes(buffer, readlink(path, buffer, 4096));
  return s.st_mode;
}

static void print_tree(const char *path) {
  mode_t mode = print_entry(path);
  if (S_ISREG(mode)) {
    int fd = open(path, O_RDONLY);
    if (fd < 0) return print_error();
    print_content(fd);
    close(fd);
  }
  if (!S_ISDIR(mode)) return;
  struct dirent **entries;
  int count = scandir(path, &entries, NULL, alphasort);
  if (count < 0) print_error();
  for (int i = 0; i < count; i++) {
    char *name = entries[i]->d_name, *inner;
    if (strcmp(name, ".") && strcmp(name, "..") && asprintf(&inner, "%s/%s", path, name) > 0)
      print_tree(inner);
  }
}

static void print_slots(void) {
  for (int i = 0; i < SLOTS; i++) {
    struct stat s;
    if (slots[i].fd < 0) continue;
    printf("\tdescriptor %d ", i);
    int is_known = fstat(slots[i].fd, &s) == 0;
    if (is_known) print_attributes(&s);
    else print_error();
    if (is_known && S_ISREG(s.st_mode) && !(fcntl(slots[i].fd, F_GETFL) & O_WRONLY)) print_content(slots[i].fd);
    if (slots[i].mapping == NULL) continue;
    printf("\tmapping %d ", i);
    if (!is_known || print_bytes(buffer, copy_mapped(buffer, slots[i].mapping, s.st_size)) < 0) print_error();
  }
}

// A child looks, because closing any descriptor of a file would drop this process's record locks.
static long show(char **word) {
  int status;
  pid_t child = fork();
  if (child == 0) {
    if (IS("descriptors")) print_slots();
    if (IS("tree")) print_tree(".");
    while (**++word) print_entry(*word);
    fflush(stdout);
    _exit(0);
  }
  return child < 0 || waitpid(child, &status, 0) < 0 ? -1 : status;
}

// Takes a letter and a count, such as x4096.
static long fill(char *to, const char *data) {
  memset(to, data[0], atol(data + 1));
  return atol(data + 1);
}

static int to_flags(const char *text) {
  int flags = !strchr(text, 'w') ? O_RDONLY : strchr(text, 'r') ? O_RDWR : O_WRONLY;
  return flags | (strchr(text, 'a') ? O_APPEND : 0) | (strchr(text, 'c') ? O_CREAT : 0) |
         (strchr(text, 't') ? O_TRUNC : 0) | (strchr(text, 'x') ? O_EXCL : 0);
}

static long put(int folder, const char *path, const char *flags, const char *data) {
  int fd = openat(folder, path, to_flags(flags), 0664);
  if (fd < 0) return -1;
  long count = write(fd, buffer, fill(buffer, data));
  return close(fd) < 0 ? -1 : count;
}

static long unmap(struct slot *slot) {
  char *mapping = slot->mapping;
  slot->mapping = NULL;
  return mapping == NULL ? 0 : munmap(mapping, MAX_BYTES);
}

static long store(struct slot *slot, long offset, const char *data) {
  struct stat s;
  if (fstat(slot->fd, &s) < 0) return -1;
  if (slot->mapping == NULL || s.st_size == 0) return 0;
  offset %= s.st_size;
  long count = fill(buffer, data);
  if (count > s.st_size - offset) count = s.st_size - offset;
  if (copy_mapped(slot->mapping + offset, buffer, count) < 0) return -1;
  // File systems differ in when a mapped write changes the time.
  return msync(slot->mapping, MAX_BYTES, MS_SYNC) < 0 || futimens(slot->fd, NULL) < 0 ? -1 : count;
}

static long use_slot(struct slot *slot, char **word) {
  int fd = slot->fd;
  long number = atol(word[2]);
  char kind = word[2][0];
  if (IS("open")) return (slot->fd = open(word[2], to_flags(word[3]), 0666)) < 0 ? -1 : 0;
  if (IS("close")) {
    slot->fd = -1;
    return unmap(slot) < 0 ? -1 : close(fd);
  }
  if (IS("write") || IS("append")) return write(fd, buffer, fill(buffer, word[2]));
  if (IS("pwrite")) return pwrite(fd, buffer, fill(buffer, word[3]), number);
  if (IS("pread")) return print_bytes(buffer, pread(fd, buffer, atol(word[3]), number));
  if (IS("seek-end")) return lseek(fd, 0, SEEK_END);
  if (IS("ftruncate")) return ftruncate(fd, number);
  if (IS("fallocate")) return fallocate(fd, 0, 0, number) < 0 ? -1 : futimens(fd, NULL);
  if (IS("fchmod")) return fchmod(fd, strtol(word[2], NULL, 8));
  if (IS("fsync")) return fsync(fd);
  if (IS("put-at")) return put(fd, word[2], word[3], word[4]);
  if (IS("map")) {
    char *mapping = mmap(NULL, MAX_BYTES, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (mapping == MAP_FAILED) return -1;
    slot->mapping = mapping;
    return 0;
  }
  if (IS("store")) return store(slot, number, word[3]);
  if (IS("unmap")) return unmap(slot);
  if (IS("flock")) return flock(fd, LOCK_NB | (kind == 'r' ? LOCK_SH : kind == 'w' ? LOCK_EX : LOCK_UN));
  if (IS("lock")) {
    short type = kind == 'r' ? F_RDLCK : kind == 'w' ? F_WRLCK : F_UNLCK;
    struct flock range = {.l_type = type, .l_start = atol(word[3]), .l_len = atol(word[4])};
    return fcntl(fd, F_SETLK, &range);
  }
  fprintf(stderr, "unknown operation %s\n", word[0]);
  exit(2);
}

static long run(char **word) {
  const char *path = word[1];
  long number = atol(word[2]), mode = strtol(word[2], NULL, 8);
  if (IS("user")) {
    if (setegid(USER) < 0 || seteuid(USER) < 0) abort();
    long result = run(word + 1);
    if (seteuid(0) < 0 || setegid(0) < 0) abort();
    return result;
  }
  if (IS("show")) return show(word + 1);
  if (IS("put")) return put(AT_FDCWD, path, word[2], word[3]);
  if (IS("mkdir")) return mkdir(path, mode);
  if (IS("mkfifo")) return mkfifo(path, 0644) < 0 ? -1 : unlink(path);
  if (IS("rmdir")) return rmdir(path);
  if (IS("unlink")) return unlink(path);
  if (IS("rename")) return rename(path, word[2]);
  if (IS("rename-noreplace") || IS("exchange"))
    return syscall(SYS_renameat2, AT_FDCWD, path, AT_FDCWD, word[2], IS("exchange") ? 2 : 1);
  if (IS("link")) return link(path, word[2]);
  if (IS("symlink")) return symlink(path, word[2]);
  if (IS("chmod")) return chmod(path, mode);
  if (IS("chown")) return lchown(path, number, atol(word[3]));
  // File systems differ in whether a truncation to the same size changes the time.
  if (IS("truncate")) return truncate(path, number) < 0 ? -1 : utimensat(AT_FDCWD, path, NULL, 0);
  if (IS("executable")) return access(path, X_OK);
  if (IS("setxattr")) return setxattr(path, "user.note", word[2], strlen(word[2]), 0);
  if (IS("getxattr")) return print_bytes(buffer, getxattr(path, "user.note", buffer, 256));
  if (IS("touch")) {
    struct timespec times[] = {{0, UTIME_OMIT}, {number, atol(word[3])}};
    return utimensat(AT_FDCWD, path, times, AT_SYMLINK_NOFOLLOW);
  }
  return use_slot(&slots[strtoul(word[1], NULL, 10) % SLOTS], word);
}

int main(int count, char **args) {
  if (count > 2 && strcmp(args[1], "--list") == 0) {
    shows_times = 0;
    for (int i = 2; i < count; i++) print_tree(args[i]);
    return 0;
  }
  if (count != 2 || chdir(args[1]) < 0 || syscall(SYS_setgroups, 0, NULL) < 0) {
    perror("probe FOLDER");
    return 2;
  }
  umask(0);
  signal(SIGBUS, leave_copy);
  for (int i = 0; i < SLOTS; i++) slots[i].fd = -1;
  for (char line[512]; fgets(line, sizeof line, stdin);) {
    char *word[MAX_WORDS + 1] = {[MAX_WORDS] = ""};
    for (int i = 0; i < MAX_WORDS; i++) word[i] = strtok(i == 0 ? line : NULL, " \n") ?: "";
    long result = run(word);
    if (result < 0) print_error();
    else printf("\t= %ld", result);
    putchar('\n');
    fflush(stdout);
  }
}
