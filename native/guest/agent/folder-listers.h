#ifndef FOLDER_LISTERS_H
#define FOLDER_LISTERS_H

#include <stddef.h>

/* Takes the body of NOTICE_LIST: a folder's node, and its path in the mount. Never waits. */
void list_soon(int device, const char *mount_path, const char *body, size_t bytes);

#endif
