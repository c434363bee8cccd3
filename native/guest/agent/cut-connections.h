#ifndef CUT_CONNECTIONS_H
#define CUT_CONNECTIONS_H

/* Which connections a restore has left open. */
enum kept_connections { KEEPS_NONE, KEEPS_PRIVATE, KEEPS_ALL };

/* Set by `check_connections` during a hold, and valid until that hold's renewal. */
extern int is_unconnected;
void check_connections(void);

/* Costs a pass over the kernel's table of connections. */
void reset_cut_connections(enum kept_connections kept);

#endif
