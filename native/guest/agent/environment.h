#ifndef ENVIRONMENT_H
#define ENVIRONMENT_H

/* Whether the agent has a port of its own, and is process 1 there. */
extern int is_in_guest, is_init;
/* The guest's mounts of host folders and served volumes. */
extern int folder_count;
extern int tools_fd, identity_fd;
/* The /proc of the agent's own process namespace, or -1 outside of a guest. */
extern int proc_fd;
/* Returns the allocated text of a file in `identity_fd`, or 0. */
char *read_identity(const char *name);

#endif
