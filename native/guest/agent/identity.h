#ifndef IDENTITY_H
#define IDENTITY_H

#include "payload.h"

/* Reads the host name, the files by name and content, and whether a user has chosen the host name. */
void renew_identity(struct reader *from);

#endif
