#ifndef ADDRESSES_H
#define ADDRESSES_H

#include <stdint.h>

/* Addresses have the byte order of packets. */
#define CARD "eth0"
/* Learns the guest's range from the address that the init script has given the card. */
void read_own_subnet(void);
/* Takes a number, as the daemon sends it. Moves an address of the default range into the guest's. */
uint32_t in_own_subnet(uint32_t address);
uint32_t first_address(void);
/* Routes the subnet through the tunnel. Returns an error number, or 0. */
int set_card_address(uint32_t own, uint32_t mask, const char *tunnel);
void reset_card_address(uint32_t own);
/* `device` is the interface that has `own`, or 0. Returns an error number, or 0. */
int add_local_route(uint32_t address, uint32_t own, int device);

#endif
