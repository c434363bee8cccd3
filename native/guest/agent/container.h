#ifndef CONTAINER_H
#define CONTAINER_H

#include "payload.h"

/* The root of the cgroups, whatever is mounted over it, or -1 outside of a guest. */
extern int cgroup_fd;
int limit_container(struct reader);
int find_container(void);
int create_container(void);
int prepare_container(int has_terminal);
int fork_into_container(int is_tool);
int join_container(void);

#endif
