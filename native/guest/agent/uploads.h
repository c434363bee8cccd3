#ifndef UPLOADS_H
#define UPLOADS_H

struct replacement;
/* Returns an error number, or 0. */
int finish_upload(struct replacement *);
void close_upload(struct replacement *);

#endif
