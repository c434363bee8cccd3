/*
 * mount-volumes UID GID [STEP SLOT ARGUMENT]...: mounts all volumes of a sandbox in one process.
 * Each file system is first mounted in a temporary folder, its SLOT, and then bound to its paths.
 * New mount points belong to UID and GID. A failure prints the step's index and the error number.
 *
 * The daemon copies the program into a guest, so the guests of existing templates have it too.
 */
#define _GNU_SOURCE
#include "../mounts.h"
#include "fill.h"
#include "gate.h"
#include "users.h"
#include <dirent.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/resource.h>

#define SLOTS "/dev/.slots"
#define ROOT_DISK SLOTS "/root"
#define EXT4_IOC_RESIZE_FS _IOW('f', 16, uint64_t)
enum { BLOCK_BYTES = 4096, MAX_OPEN_FILES = 65536 };

static int uid, gid;
static char slot[64];
/* Of the drive that was opened last. */
static char device[8 + NAME_MAX];
static int volume, has_image_owner;

static int open_folder(const char *path) { return open(path, O_RDONLY | O_DIRECTORY); }

/* Leaves out the mounts below the path, now and later. */
static int bind_alone(const char *path, const char *to) {
  return mkdir(to, 0700) || mount(path, to, 0, MS_BIND, 0) || mount(0, to, 0, MS_PRIVATE, 0);
}

static int mount_drive(const char *drive, int flags, const char *options) {
  char disks[128];
  int driver = open("/sys/bus/virtio/drivers/virtio_blk/bind", O_WRONLY);
  if (driver < 0 || write(driver, drive, strlen(drive)) < 0 || close(driver)) return -1;
  snprintf(disks, sizeof disks, "/sys/bus/virtio/devices/%s/block", drive);
  DIR *entries = opendir(disks);
  struct dirent *disk = 0;
  while (entries && (disk = readdir(entries)) && *disk->d_name == '.') continue;
  if (!disk) return errno = ENODEV;
  snprintf(device, sizeof device, "/dev/%s", disk->d_name);
  closedir(entries);
  has_image_owner = 0;
  return mkdir(slot, 0700) || mount(device, slot, "ext4", flags, options) ||
         (volume = open_folder(slot)) < 0;
}

/* The daemon grows file systems only after this program, too late for a copy that needs the space. */
static void grow(void) {
  int fd = open(device, O_RDONLY);
  off_t bytes = lseek(fd, 0, SEEK_END);
  if (bytes > 0) ioctl(volume, EXT4_IOC_RESIZE_FS, &(uint64_t){bytes / BLOCK_BYTES});
  close(fd);
}

static int open_writable(char *drive) {
  if (mount_drive(drive, MS_NOATIME, "discard")) return -1;
  return recover_fill(volume) && (errno != ENOSPC || (grow(), recover_fill(volume)));
}

/* The daemon has replayed the journal. */
static int open_read_only(char *drive) { return mount_drive(drive, MS_RDONLY, "noload"); }

static int link_device(char *path) { return unlink(path), symlink(device, path); }

static int set_owner(char *) { return fchown(volume, uid, gid); }

/* Databases refuse a folder that is not empty. What fsck has put there stays. */
static int remove_lost_found(char *) { return unlinkat(volume, "lost+found", AT_REMOVEDIR), 0; }

/* Absolute links on the way must stay on the root disk as well. */
static int open_on_root_disk(const char *path) {
  if (access(ROOT_DISK, F_OK) && bind_alone("/", ROOT_DISK)) return -1;
  if (chdir("/") || chroot(ROOT_DISK)) return -1;
  int fd = open_folder(path);
  return chroot(".") ? -1 : fd;
}

static int fill_if_empty(char *path) {
  struct stat found;
  int empty = is_empty(volume);
  if (empty <= 0) return empty;
  int source = open_on_root_disk(path);
  if (source < 0) return (errno != ENOENT && errno != ENOTDIR) || (uid && set_owner(0));
  if (fstat(source, &found) || (empty = is_empty(source)) < 0) return -1;
  /* A mount point from an earlier start must not undo a `chown` of the volume. */
  int is_plain = !found.st_uid && !found.st_gid && (found.st_mode & 07777) == 0755;
  if (empty && (is_plain || has_image_owner)) return 0;
  has_image_owner = 1;
  if (!empty) grow();
  return fill(volume, source);
}

/* Takes a mount from its path, which a volume is about to cover. Before a snapshot, the guest's
 * programs may have unmounted the path: then the slot is left out. */
static int take_mount(char *path) {
  if (!bind_alone(path, slot) && !umount2(path, MNT_DETACH)) return 0;
  return (errno != ENOENT && errno != EINVAL) || (umount2(slot, MNT_DETACH), rmdir(slot));
}

static int place(char *path) {
  if (access(slot, F_OK)) return 0;
  return make_mount_point(path, uid, gid, MAX_LINKS) || mount(slot, path, 0, MS_BIND, 0);
}

static int protect(char *path) { return mount(0, path, 0, MS_REMOUNT | MS_BIND | MS_RDONLY, 0); }

/* The next two steps are for the guest that writes the root filesystem of a commit. */
static int open_device(char *name) {
  snprintf(device, sizeof device, "/dev/%s", name);
  return mkdir(slot, 0700) || mount(device, slot, "ext4", MS_NOATIME, 0);
}

static int copy_out(char *path) {
  int folder = make_mount_point(path, 0, 0, MAX_LINKS) ? -1 : open_folder(path);
  return (folder < 0 || empty_folder(folder) || fill(folder, open_folder(slot))) && (perror(path), 1);
}

static const struct { const char *name; int (*run)(char *argument); } STEPS[] = {
  {"unvisited", check_unvisited}, {"unchanged", check_unchanged}, {"unused", check_unused},
  {"open", open_writable}, {"open-read-only", open_read_only}, {"link", link_device},
  {"chown", set_owner}, {"tidy", remove_lost_found}, {"fill", fill_if_empty},
  {"take", take_mount}, {"place", place}, {"protect", protect},
  {"open-device", open_device}, {"copy-out", copy_out},
};

static int run_step(char **words) {
  snprintf(slot, sizeof slot, SLOTS "/%s", words[1]);
  for (size_t i = 0; i < sizeof STEPS / sizeof *STEPS; i++) {
    if (!strcmp(words[0], STEPS[i].name)) return STEPS[i].run(words[2]);
  }
  return errno = EINVAL;
}

int main(int count, char **words) {
  if (count > 1 && !strcmp(words[0], GATE)) return pass_gate(words + 1);
  if (count < 3 || count % 3) return 2;
  unlink(words[0]);
  uid = strtoul(words[1], 0, 10), gid = strtoul(words[2], 0, 10);
  /* The sandbox's limits are meant for its own commands. */
  struct rlimit unlimited = {RLIM_INFINITY, RLIM_INFINITY};
  setrlimit(RLIMIT_FSIZE, &unlimited), setrlimit(RLIMIT_CPU, &unlimited);
  setrlimit(RLIMIT_NOFILE, &(struct rlimit){MAX_OPEN_FILES, MAX_OPEN_FILES});
  /* Private, so that a mount below one path of a volume does not appear below its other paths. */
  mkdir(SLOTS, 0700);
  if (mount("slots", SLOTS, "tmpfs", 0, "mode=700") || mount(0, SLOTS, 0, MS_PRIVATE, 0)) {
    return perror(SLOTS), 1;
  }
  for (int at = 3; at < count; at += 3) {
    if (run_step(words + at)) return printf("%d %d\n", at / 3 - 1, errno), 1;
  }
  umount2(SLOTS, MNT_DETACH), rmdir(SLOTS);
  return 0;
}
