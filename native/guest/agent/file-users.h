/* Finds out from /proc which processes use a file. */
#ifndef FILE_USERS_H
#define FILE_USERS_H

#include <dirent.h>
#include <stdint.h>

struct file_id { uint64_t device, inode; };

struct file_id identify_file(int folder, const char *path);
DIR *open_folder_at(int parent, const char *name);
int is_own_program(int proc, int pid);
int maps_for_writing(int proc, int pid, struct file_id, const char *path);
int has_local_writer(int proc, int place, int only_mappings);
int probe_mapping(int pid, struct file_id);

#endif
