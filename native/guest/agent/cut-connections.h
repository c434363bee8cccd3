#ifndef CUT_CONNECTIONS_H
#define CUT_CONNECTIONS_H

/* The peers in private networks still know the connections of a guest that `keeps_peers`. */
void reset_cut_connections(int keeps_peers);

#endif
