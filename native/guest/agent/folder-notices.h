#ifndef FOLDER_NOTICES_H
#define FOLDER_NOTICES_H

void pass_notices(int from, int device, int proc, const char *path);

#endif
