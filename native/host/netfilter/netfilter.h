/*
 * The filter between a guest and the network of its QEMU: one process for each guest. It lives
 * exactly as long as QEMU. Without it no packet passes.
 */
#ifndef NETFILTER_H
#define NETFILTER_H

#include <stddef.h>
#include <stdint.h>
#include <time.h>

enum { MAX_RULES = 16384, MAX_DOMAINS = 4096, NAME_BYTES = 256, MAX_NAMES_OF_ADDRESS = 32 };
/* Longest answer to a packet that is refused. */
enum { ANSWER_BYTES = 160 };
enum { ICMP = 1, TCP = 6, UDP = 17, ICMPV6 = 58 };
enum { FIN = 1, SYN = 2, RST = 4, ACK = 16 };
enum { GUEST, HOST, SIDES };

/* Addresses have 16 bytes; IPv4 ones are written as ::ffff:a.b.c.d, with 96 more bits. */
struct net { uint8_t address[16]; int bits; };

struct packet {
  uint8_t *frame, *ip, *load;   /* the whole, its IP header, and what follows that */
  size_t ip_bytes, load_bytes;
  uint8_t from[16], to[16];
  int is_v6, protocol, is_part; /* a part lacks ports, or what comes after them */
  int is_first_part;            /* of several, which has the ports and 8 bytes or more behind them */
};

/* rules.c. A verdict is 0 for a packet that passes, and otherwise the daemon's number for the rule
 * that denies it, or one of the filter's own reasons. */
enum { PASS = 0, NO_RULES = -1, SANDBOX_PORT = -2, PORT_UNKNOWN = -3, PORT_CLOSED = -4 };
/* Returns 0 for a line that is malformed or out of place. */
int take_rule(const char *verb, const char *value);
/* The port is 0 for a packet without one. Domains never name the host's loopback. */
int judge_address(const uint8_t *address, uint16_t port, int is_host);
/* For questions to the name server. */
int judge_question(void);
int has_domains(void);
int is_wanted(const char *name);
/* The port 0 asks whether all ports go to the proxy. */
int redirects_port(uint16_t port);
int has_redirects(void);
/* Whether the guest's set has any. */
int has_own_redirects(void);
/* Whether the node's set redirects all ports, because the node has an upstream proxy. */
int has_node_proxy(void);

/* packets.c */
/* The host's address in the guest's range, which is 10.0.2.0/24 unless it is set. */
extern uint8_t gateway[16];
void set_subnet(const uint8_t *address);
int read_packet(struct packet *, uint8_t *frame, size_t bytes);
/* Both return whether the packet passes. They may have an answer for its sender. */
int from_guest(uint8_t *frame, size_t bytes, uint8_t *answer, size_t *answer_bytes);
int to_guest(uint8_t *frame, size_t bytes, uint8_t *answer, size_t *answer_bytes);
/* A filter that comes to a running guest has not seen how the connections to this port began. */
void expect_forward(uint16_t port);
/* A name server of the host, which the guest asks at its own address. */
void add_name_server(const uint8_t *address);

/* redirects.c */
/* Reads "PORT TOKEN", and returns 0 if that is malformed. */
int set_proxy(const char *text);
void forget_proxy(void);
int is_proxy_port(uint16_t port);
/* For TCP to the proxy and from it. Both return as `from_guest`. */
int redirect(struct packet *, uint8_t *answer, size_t *answer_bytes);
int redirect_back(struct packet *, uint8_t *answer, size_t *answer_bytes);

/* refusal.c */
size_t refuse(const struct packet *, uint8_t *answer);
/* Where a reply to the packet has what follows its IP header. */
uint8_t *find_reply_load(const struct packet *, uint8_t *frame);
/* Adds the headers and the checksum around that load, and returns the frame's length. */
size_t finish_reply(const struct packet *, int protocol, size_t load_bytes, uint8_t *frame);

/* names.c */
/* Reads the name of the only question, and returns where it ends; 0 if it is not a usual one. */
size_t read_question(const uint8_t *text, size_t bytes, char *name);
/* Notes a question, and passes it on under another number, which the guest never learns. */
int ask_name(struct packet *);
int hear_name(struct packet *);
/* Learns from a message that is known to come from the name server. */
void learn_answer(const uint8_t *text, size_t bytes);
/* Finds the names of an address among those that rules want, and returns their count. */
int find_names(const uint8_t *address, const char *names[MAX_NAMES_OF_ADDRESS]);

/* name-fallback.c, for DNS by UDP with the guest's own numbers. */
extern const uint8_t fallback_address[16];
void prepare_fallback(const struct packet *question);
/* Both return whether the guest gets the fallback in place of the packet. */
int replaces_answer(const struct packet *answer);
/* For a report that a question from this port has not reached its server. */
int replaces_error(uint16_t port);
/* As `next_syn` and `syn_delay`. */
const uint8_t *next_fallback(size_t *bytes);
int fallback_delay(void);

/* name-streams.c */
/* For every TCP segment from the name server. */
void follow_name_stream(const struct packet *);

/* host-ports.c */
void open_host_ports(void);
/* For a new connection to an IPv4 address of the host's loopback. */
int judge_host_port(const uint8_t address[4], uint16_t port);

/* handshakes.c, for TCP between the host and a forwarded port. */
/* Returns 0 if there is no room for the SYN, which then passes at once. */
int hold_syn(const struct packet *);
/* For every other packet. */
void follow_handshake(int side, const struct packet *);
/* Returns a frame that is due for the guest, or 0. */
const uint8_t *next_syn(size_t *bytes);
/* Milliseconds until one is due, or -1. */
int syn_delay(void);

/* traffic.c */
/* Bytes of the packets that have passed, by the side that sent them. */
extern uint64_t passed_bytes[SIDES];
/* For each direction; 0 for no limit. */
void set_rate(uint64_t bytes_per_second);
void count_packet(int side, size_t bytes);
/* Milliseconds until the side may send again; 0 if it may now. */
int rate_delay(int side);

/* control.c */
extern int control_fd;
/* Takes commands up to the line "start". Returns 0 if one is malformed or that line is missing. */
int read_start(int fd);
void accept_control(int listener);
void read_control(void);
void write_control(void);
int has_control_output(void);
void report_refusal(int verdict, int protocol, const uint8_t *address, uint16_t port);

/* confine.c */
void confine(void);

static inline uint16_t get16(const uint8_t *at) { return at[0] << 8 | at[1]; }
static inline uint32_t get32(const uint8_t *at) { return (uint32_t)get16(at) << 16 | get16(at + 2); }
static inline void put16(uint8_t *at, uint16_t value) { at[0] = value >> 8, at[1] = value; }
static inline void put32(uint8_t *at, uint32_t value) { put16(at, value >> 16), put16(at + 2, value); }

/* The checksum of IP, TCP and UDP. */
static inline uint32_t add_to_sum(uint32_t sum, const uint8_t *at, size_t bytes) {
  for (; bytes > 1; at += 2, bytes -= 2) sum += get16(at);
  return bytes ? sum + (at[0] << 8) : sum;
}

static inline uint16_t fold_sum(uint32_t sum) {
  while (sum >> 16) sum = (sum & 0xffff) + (sum >> 16);
  return ~sum;
}

static inline int64_t now_us(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec * 1000000 + time.tv_nsec / 1000;
}
static inline int64_t now_ms(void) { return now_us() / 1000; }

#endif
