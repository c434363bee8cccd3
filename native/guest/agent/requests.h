#ifndef REQUESTS_H
#define REQUESTS_H

#include <stdint.h>

/* The host answers the end of the command with FORGET. A command may end while the host still sends
 * the requests of its start, and a host that writes to an ended VM loses what it has not read. */
extern int host_confirms_end;
void handle_frame(uint32_t type, uint32_t stream, uint8_t *payload, uint32_t bytes);

#endif
