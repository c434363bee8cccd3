#ifndef CUT_CONNECTIONS_H
#define CUT_CONNECTIONS_H

/* The peers in private networks still know the connections of a guest that `was_paused`. */
void reset_cut_connections(int was_paused);

#endif
