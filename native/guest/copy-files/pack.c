/*
 * Writes a tar archive in GNU's format, with extended attributes in PAX headers as docker has them.
 * Folders of the kernel stay empty, as in docker, because some of their files never end.
 */
#include "copy-files.h"
#include <dirent.h>
#include <stdlib.h>
#include <sys/sysmacros.h>

enum { BLOCK_BYTES = 512, NAME_BYTES = 100, MAX_KERNEL_FILE_BYTES = 16 << 20 };

/* The entry in hand, relative to the working folder. */
static char path[PATH_MAX];
static char output[262144];
static size_t output_bytes;

static void flush(void) {
  for (ssize_t at = 0, count; at < (ssize_t)output_bytes; at += count) {
    if ((count = write(1, output + at, output_bytes - at)) < 0) fail(errno, path);
  }
  output_bytes = 0;
}

/* Returns how many of the wanted bytes fit at `output + output_bytes`, at least 1. */
static size_t make_room(uint64_t wanted) {
  if (output_bytes == sizeof output) flush();
  return wanted < sizeof output - output_bytes ? wanted : sizeof output - output_bytes;
}

static void put(const char *bytes, size_t left) {
  for (size_t count; left; bytes += count, left -= count, output_bytes += count) {
    count = make_room(left);
    memcpy(output + output_bytes, bytes, count);
  }
}

static const char ZEROS[2 * BLOCK_BYTES];
static void pad(uint64_t size) { put(ZEROS, -size % BLOCK_BYTES); }

/* Writes octal digits, or a binary number where they do not suffice. */
static void set_number(char *field, int length, int64_t value) {
  int is_octal = value >= 0 && value >> 3 * (length - 1) == 0;
  for (int at = length - 1 - is_octal; at >= 0; at--, value >>= is_octal ? 3 : 8) {
    field[at] = is_octal ? '0' + (value & 7) : value;
  }
  if (!is_octal) *field |= 0x80;
}

static void put_block(char type, const char *name, const char *link, const struct stat *file, off_t size) {
  char block[BLOCK_BYTES] = {0};
  memcpy(block, name, strnlen(name, NAME_BYTES));
  set_number(block + 100, 8, file->st_mode & 07777);
  set_number(block + 108, 8, file->st_uid);
  set_number(block + 116, 8, file->st_gid);
  set_number(block + 124, 12, size);
  set_number(block + 136, 12, file->st_mtime);
  memset(block + 148, ' ', 8);
  block[156] = type;
  memcpy(block + 157, link, strnlen(link, NAME_BYTES));
  memcpy(block + 257, type == 'x' ? "ustar\00000" : "ustar  ", 8);
  if (type == '3' || type == '4') {
    set_number(block + 329, 8, major(file->st_rdev));
    set_number(block + 337, 8, minor(file->st_rdev));
  }
  unsigned sum = 0;
  for (int at = 0; at < BLOCK_BYTES; at++) sum += (unsigned char)block[at];
  block[154] = 0;
  set_number(block + 148, 7, sum);
  put(block, sizeof block);
}

static void put_extension(char type, const char *name, const char *bytes, size_t size) {
  put_block(type, name, "", &(struct stat){0}, size);
  put(bytes, size);
  pad(size);
}

static void put_xattrs(void) {
  static char keys[XATTR_BYTES], value[XATTR_BYTES];
  ssize_t bytes = llistxattr(path, keys, sizeof keys);
  if (bytes <= 0) return;
  char *records;
  size_t size;
  FILE *to = open_memstream(&records, &size);
  if (!to) fail(errno, path);
  for (char *key = keys; key < keys + bytes; key += strlen(key) + 1) {
    ssize_t length = lgetxattr(path, key, value, sizeof value);
    /* A record's key ends at the first equals sign. */
    if (length < 0 || strchr(key, '=')) continue;
    /* A record begins with its length, which includes the digits of that length. */
    int rest = sizeof " SCHILY.xattr.=" + strlen(key) + length, total = rest;
    while (total != rest + snprintf(0, 0, "%d", total)) total++;
    fprintf(to, "%d SCHILY.xattr.%s=", total, key);
    fwrite(value, 1, length, to);
    fputc('\n', to);
  }
  if (fclose(to)) fail(errno, path);
  if (size) put_extension('x', "././@PaxHeader", records, size);
  free(records);
}

static void put_header(char type, const char *link, const struct stat *file, off_t size) {
  char name[PATH_MAX + 1];
  size_t length = stpcpy(stpcpy(name, path), type == '5' ? "/" : "") - name;
  put_xattrs();
  if (strlen(link) > NAME_BYTES) put_extension('K', "././@LongLink", link, strlen(link) + 1);
  if (length > NAME_BYTES) put_extension('L', "././@LongLink", name, length + 1);
  put_block(type, name, link, file, size);
}

/* Only reading such a file shows its size. */
static void put_kernel_file(int fd, const struct stat *file) {
  char *content = malloc(MAX_KERNEL_FILE_BYTES);
  if (!content) fail(ENOMEM, path);
  size_t size = 0;
  for (ssize_t count; (count = read(fd, content + size, MAX_KERNEL_FILE_BYTES - size));) {
    if (count < 0 && errno == EAGAIN) break;
    if (count < 0) fail(errno, path);
    if ((size += count) == MAX_KERNEL_FILE_BYTES) fail(EFBIG, path);
  }
  put_header('0', "", file, size);
  put(content, size);
  pad(size);
  free(content);
}

static void put_content(int fd, off_t size) {
  for (off_t left = size, count; left; left -= count, output_bytes += count) {
    count = make_room(left);
    count = read(fd, output + output_bytes, count);
    if (count <= 0) fail(count ? errno : ENODATA, path);
  }
  pad(size);
}

/* Asks the kernel only where the file system changes. */
static int is_of_kernel(const struct stat *file, const struct stat *folder) {
  return (!folder || file->st_dev != folder->st_dev) && is_kernel_file(path);
}

static int put_hard_link(const struct stat *file) {
  const char *first = file->st_nlink > 1 ? remember_inode(file, path) : 0;
  if (first) put_header('1', first, file, 0);
  return !!first;
}

/* The functions that return an error number have written nothing in that case. */
static int put_file(const struct stat *folder) {
  struct stat file;
  int fd = open(path, O_RDONLY | O_NOFOLLOW | O_NONBLOCK);
  if (fd < 0 || fstat(fd, &file)) return errno;
  if (is_of_kernel(&file, folder)) put_kernel_file(fd, &file);
  else if (!put_hard_link(&file)) {
    put_header('0', "", &file, file.st_size);
    put_content(fd, file.st_size);
  }
  close(fd);
  return 0;
}

static int put_link(const struct stat *file) {
  char target[PATH_MAX];
  ssize_t length = readlink(path, target, sizeof target - 1);
  if (length < 0) return errno;
  target[length] = 0;
  put_header('2', target, file, 0);
  return 0;
}

static int is_child(const struct dirent *entry) {
  return strcmp(entry->d_name, ".") && strcmp(entry->d_name, "..");
}

static int put_entry(const struct stat *folder);

static int put_folder(const struct stat *file, const struct stat *folder) {
  struct dirent **children = 0;
  /* Only an archive of the root has this name. */
  int stays_empty = is_of_kernel(file, folder) || !strcmp(path, "./dev");
  int count = stays_empty ? 0 : scandir(path, &children, is_child, alphasort);
  if (count < 0) return errno;
  put_header('5', "", file, 0);
  size_t length = strlen(path), room = sizeof path - length;
  for (int i = 0; i < count; i++) {
    int fits = snprintf(path + length, room, "/%s", children[i]->d_name) < room;
    int error = fits ? put_entry(file) : ENAMETOOLONG;
    /* The guest's programs may have removed the file meanwhile. */
    if (error && error != ENOENT) fail(error, path);
    free(children[i]);
  }
  path[length] = 0;
  free(children);
  return 0;
}

static int put_entry(const struct stat *folder) {
  struct stat file;
  if (lstat(path, &file)) return errno;
  if (S_ISREG(file.st_mode)) return put_file(folder);
  if (S_ISDIR(file.st_mode)) return put_folder(&file, folder);
  if (S_ISLNK(file.st_mode)) return put_link(&file);
  /* tar has no type for sockets. */
  if (!S_ISSOCK(file.st_mode) && !put_hard_link(&file))
    put_header(S_ISCHR(file.st_mode) ? '3' : S_ISBLK(file.st_mode) ? '4' : '6', "", &file, 0);
  return 0;
}

void pack(const char *folder, char **names) {
  if (chdir(folder)) fail(errno, "");
  report_ready();
  for (; *names; names++) {
    int fits = snprintf(path, sizeof path, "%s", *names) < sizeof path;
    int error = fits ? put_entry(0) : ENAMETOOLONG;
    if (error) fail(error, path);
  }
  put(ZEROS, sizeof ZEROS);
  flush();
}
