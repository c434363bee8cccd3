#ifndef NAME_FILES_H
#define NAME_FILES_H

/* A table that is not empty starts the name server. Returns an error number, or 0. */
int set_names(const char *hosts, const char *table);
/* Both keep the names of private networks in the file. */
void replace_names(const char *file, const char *text);
/* Puts the new lines of `text` in the place of those lines of `earlier` that `text` lacks. */
void merge_names(const char *file, const char *earlier, const char *text);

#endif
