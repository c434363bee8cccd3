/*
 * The filter between a guest and the network of its QEMU: one process for each sandbox that has
 * network rules. It lives exactly as long as QEMU. Without it no packet passes.
 */
#ifndef NETFILTER_H
#define NETFILTER_H

#include <stddef.h>
#include <stdint.h>

enum { MAX_NETS = 4096, MAX_NAMES = 1024, NAME_BYTES = 256, MAX_PORTS = 128 };
/* Longest answer to a packet that is refused. */
enum { ANSWER_BYTES = 160 };

/* Addresses have 16 bytes; IPv4 ones are written as ::ffff:a.b.c.d, with 96 more bits. */
struct net { uint8_t address[16]; int bits; };

struct rules {
  int is_open;                  /* for destinations that no rule names */
  int host;                     /* whether the host's own loopback may be reached */
  int names;                    /* whether the name server may be asked */
  int allowed, denied, domains, ports;
  struct net allow[MAX_NETS], deny[MAX_NETS];
  char domain[MAX_NAMES][NAME_BYTES];
  uint16_t port[MAX_PORTS];    /* forwarded ports that may have connections already */
};

struct packet {
  uint8_t *frame, *ip, *load;   /* the whole, its IP header, and what follows that */
  size_t ip_bytes, load_bytes;
  uint8_t from[16], to[16];
  int is_v6, protocol, is_part; /* a part lacks ports, or what comes after them */
};

/* rules.c */
extern struct rules *rules;
/* Returns 0 and changes nothing if the text is not whole. */
int take_rules(char *text);
int is_in(const struct net *, const uint8_t *address);

/* packets.c */
int read_packet(struct packet *, uint8_t *frame, size_t bytes);
/* Both return whether the packet passes. A refusal may have an answer for the guest. */
int from_guest(uint8_t *frame, size_t bytes, uint8_t *answer, size_t *answer_bytes);
int to_guest(uint8_t *frame, size_t bytes);
void expect_forwards(void);

/* refusal.c */
size_t refuse(const struct packet *, uint8_t *answer);

/* names.c */
/* Notes a question, and passes it on under another number, which the guest never learns. */
int ask_name(struct packet *);
int hear_name(struct packet *);
/* Whether an allowed name has this address. */
int is_named(const uint8_t *address);
/* After a change of the rules. */
void check_names(void);

/* confine.c */
void confine(void);

static inline uint16_t get16(const uint8_t *at) { return at[0] << 8 | at[1]; }
static inline void put16(uint8_t *at, uint16_t value) { at[0] = value >> 8, at[1] = value; }

#endif
