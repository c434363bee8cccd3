#ifndef NAME_FILES_H
#define NAME_FILES_H

/* A table that is not empty starts the name server. Returns an error number, or 0. */
int set_names(const char *hosts, const char *table);
/* Call it when the host has replaced a file of the guest's identity. */
void restore_names(const char *file);

#endif
