/* The program through which every QEMU is started. See main.c for its commands. */
#define _GNU_SOURCE
#include <stddef.h>
#include <stdint.h>

/* Prints the cause in errno, and exits. */
_Noreturn void fail(const char *what);

/* Moves a descriptor out of the way of those that QEMU inherits. Passes a failure on. */
int spare(int fd);

/* cgroup.c */
void enter_cgroup(const char *dir, char **settings, int count);

/* files.c: rules are collected first, and take effect together. */
enum use { SYSTEM, READ, WRITE, READ_FOLDER, WRITE_FOLDER, SCRATCH };
/* Returns the version of the kernel's Landlock, or 0 without it. */
int landlock_version(void);
/* A SYSTEM path may be missing. */
void allow_path(const char *path, enum use use);
void restrict_files(void);

/* calls.c: takes the socket of the spawner that logs refused calls, or -1, and closes it. */
void restrict_calls(int spawner);

/* sockets.c */
int listen_at(const char *name);
int connect_to(const char *name);
/* Sends one or two descriptors with the data. Returns whether that has worked. */
int send_descriptors(int channel, const int *fds, int count, void *data, size_t bytes);
void relay(const char *name, int file, int channel);

enum { LANDLOCK_WITH_SCOPES = 6 };
