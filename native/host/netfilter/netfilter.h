/*
 * The filter between a guest and the host's network: one process for each guest. It judges the
 * guest's packets, and makes all sockets. It lives exactly as long as QEMU. Without it no packet passes.
 */
#ifndef NETFILTER_H
#define NETFILTER_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>
#include <time.h>

enum { MAX_RULES = 16384, MAX_DOMAINS = 5120, NAME_BYTES = 256, MAX_NAMES_OF_ADDRESS = 32, MAX_ORIGINS = 8 };
enum { ETHERNET_BYTES = 14, ARP_FRAME_BYTES = 42, TCP_BYTES = 20, UDP_BYTES = 8, MAX_IP_BYTES = 65535 };
/* QEMU sends and takes no longer frame. */
enum { MAX_PACKET = 69632 };
enum { IPV4 = 0x0800, IPV6 = 0x86dd };
enum { ICMP = 1, TCP = 6, UDP = 17, ICMPV6 = 58 };
enum { FIN = 1, SYN = 2, RST = 4, ACK = 16 };
enum { ECHO = 8, ECHO_V6 = 128, DNS = 53 };
enum { GUEST, HOST, SIDES };

/* Addresses have 16 bytes; IPv4 ones are written as ::ffff:a.b.c.d, with 96 more bits. */
struct net { uint8_t address[16]; int bits; };
struct endpoint { uint8_t address[16]; uint16_t port; uint32_t scope; };
/* A socket in the guest. A ping's identifier counts as its port. `link` begins the frames to it. */
struct sender { uint8_t link[12], address[16]; uint16_t port, protocol; };

struct packet {
  uint8_t *frame, *ip, *load;   /* the whole, its IP header, and what follows that */
  size_t ip_bytes, load_bytes;
  uint8_t from[16], to[16];
  int is_v6, protocol, hops;
  size_t offset;                /* both are 0 unless the packet is a fragment */
  int has_more;
};

/* links.c. There is room for one frame whenever a packet or a datagram is being handled. */
uint8_t *reserve_guest_frame(void);
void send_guest_frame(size_t bytes);
/* Serves QEMU's two connections and the daemon's listener until QEMU ends. */
_Noreturn void serve(const int fds[SIDES], int listener);

/* rules.c. A verdict is 0 for a packet that passes, and otherwise the daemon's number for the rule
 * that denies it, or one of the filter's own reasons. */
enum { PASS = 0, NO_RULES = -1, SANDBOX_PORT = -2, PORT_UNKNOWN = -3, PORT_CLOSED = -4, OUTDATED_QEMU = -5 };
/* Returns 0 for a line that is malformed or out of place. */
int take_rule(const char *verb, const char *value);
/* For an address that has these names. The port is 0 for a packet without one. */
int judge_address(const uint8_t *address, uint16_t port, const char *const *names, int name_count);
/* By the guest's rules, for a name whose address only the node's proxy knows. The name may be empty. */
int judge_unresolved(const char *name, uint16_t port);
/* Whether the guest may use the name servers at all. */
int judge_question(void);
/* For a query. The empty name passes only if all names do. */
int judge_name(const char *name);
int is_wanted(const char *name);
/* The port 0 asks whether all ports go to the proxy. */
int redirects_port(uint16_t port);
int has_redirects(void);
/* Whether the guest's set has any. */
int has_own_redirects(void);
/* Whether the node's set redirects all ports, because the node has an upstream proxy. */
int has_node_proxy(void);

/* addresses.c. Each pair has IPv4 first. The functions that take a text return 0 if it is malformed. */
extern uint8_t gateways[2][16], forwarded_servers[2][16];
extern const uint8_t loopbacks[2][16];
int read_address(const char *hex, uint8_t *to);
int set_subnet(const char *text);
int add_name_server(const char *text);
int set_resolver(const char *text);
/* Whether the address leads to the host's loopback. */
int is_host(const uint8_t *address);
int is_forwarded_server(const uint8_t *address);
int is_name_server(const uint8_t *address);
/* Gives the host's address for a destination of the guest. */
struct endpoint translate(const uint8_t *address, uint16_t port);

/* routes.c */
/* What is read of the guest's bytes: queries to a name server, or the sites at a domain's address. */
enum check { UNCHECKED, QUERIES, SITES };
struct route { int verdict, is_redirected; enum check check; };
struct route find_route(int protocol, const uint8_t *address, uint16_t port, int is_new);
/* As if the address had only this name, or none if the name is empty. */
int judge_site(const uint8_t *address, uint16_t port, const char *name);

/* frames.c */
/* Returns 0 for anything but IP without options. */
int read_packet(struct packet *, uint8_t *frame, size_t bytes);
struct sender find_sender(const struct packet *);
size_t write_ip_header(uint8_t *ip, const uint8_t *from, const uint8_t *to, int protocol, size_t load_bytes);
/* Returns the place for what follows the IP header of the guest's next frame. */
uint8_t *begin_reply(const struct sender *);
/* Adds the headers and the checksum around that load, and returns the frame's length. */
size_t send_reply(const struct sender *, const uint8_t *from, int protocol, size_t load_bytes);
/* For data that begins UDP_BYTES behind that place. */
void send_udp_reply(const struct sender *, const uint8_t *from, uint16_t port, size_t data_bytes);

/* ordinary.c */
int is_ordinary_arp(const uint8_t *frame, size_t bytes);
int is_neighbour_discovery(const struct packet *);
/* Returns 0 for a segment that must be dropped. */
int make_segment_ordinary(struct packet *);

/* fragments.c. Returns 1 for the last fragment, which then becomes the whole datagram. */
int join_fragment(struct packet *);

/* packets.c. Both return how many bytes of the frame pass. */
size_t from_guest(uint8_t *frame, size_t bytes);
size_t to_guest(uint8_t *frame, size_t bytes);
/* A filter that comes to a running guest has not seen how the connections to this port began. */
void expect_forward(uint16_t port);
/* When the guest has last sent a packet of a connection to a forwarded port; 0 for never. */
extern int64_t forward_used_ms;

/* refusal.c */
enum failure { PROHIBITED, NO_ROUTE, NO_HOST, NO_PORT, NO_HOPS };
void refuse(const struct packet *, enum failure);
/* For a datagram that was sent. For a ping, `port` is the sequence number. */
void report_failure(const struct sender *, const uint8_t *reporter, enum failure, const uint8_t *destination,
                    uint16_t port);

/* datagrams.c and queries.c, for packets that the rules allow. */
void send_datagram(const struct packet *);
void send_query(const struct packet *);
/* Both close unused sockets, and return the milliseconds until they must be called again, or -1. */
int expire_flows(void);
int expire_queries(void);

/* broker.c and connections.c; see also sockets.h. */
/* Whether QEMU gets its sockets from the filter. */
extern int is_broker;
void grant_listener(uint16_t port);
void end_denied_connections(void);

/* proxy.c */
/* 0 while no daemon listens. */
extern uint16_t proxy_port;
/* Reads "PORT TOKEN", and returns 0 if that is malformed. */
int set_proxy(const char *text);
int is_proxy_port(uint16_t port);

/* name-messages.c */
enum { DNS_HEAD_BYTES = 12, MAX_REFUSAL_BYTES = DNS_HEAD_BYTES + NAME_BYTES + 5 };
/* Reads the name of the only question, and returns where it ends; 0 if it is not a usual one. */
size_t read_question(const uint8_t *text, size_t bytes, char *name);
/* Also reports a refusal. */
int allows_query(const uint8_t *server, const uint8_t *text, size_t bytes);
/* Returns the answer's length, or 0 if the text is too short for a query. */
size_t write_query_refusal(const uint8_t *text, size_t bytes, uint8_t *answer);
/* Learns from a message that is known to come from the name server. */
void learn_answer(const uint8_t *text, size_t bytes);

/* names.c */
void learn_address(const uint8_t *data, int is_v6, const char *name);
void learn_alias(const char *target, const char *origin);
/* Both find names among those that rules want, and return their count. */
int find_names(const uint8_t *address, const char *names[MAX_NAMES_OF_ADDRESS]);
int find_origins(const char *target, char origins[MAX_ORIGINS][NAME_BYTES]);

/* name-fallback.c, for DNS by UDP with the guest's own numbers. */
extern const uint8_t fallback_address[16];
void prepare_fallback(const struct packet *question);
/* Both return whether the guest gets the fallback instead. The port is the guest's. */
int replaces_answer(uint16_t port, const uint8_t *server, const uint8_t *text);
/* For a question that has not reached its server. */
int replaces_error(uint16_t port);
/* Sends an answer that is due, and returns 0 if none is. */
int send_fallback(void);
/* As `syn_delay`. */
int fallback_delay(void);

/* name-streams.c */
enum { LENGTH_BYTES = 2 };
/* `bytes` counts what has arrived of the current message and its length. */
struct name_stream { uint8_t *message; size_t bytes, length; };
/* Returns 0 without memory. */
int follow_name_stream(struct name_stream *, const uint8_t *data, size_t bytes);

/* host-ports.c */
/* The type of service by which filters recognize the listener of a sandbox's port: a code point that
 * RFC 2474 leaves to local use. It has no effect on the loopback. */
enum { PORT_MARK = 0x1c };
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
/* Asks the daemon whether the host has other name servers now. */
void refresh_resolvers(void);

/* reports.c */
enum { MAX_LINE = 128 + NAME_BYTES };
extern int waiting_reports;
/* The name is 0 if the address was refused, and empty if a name was needed but not found. */
void report_refusal(int verdict, int protocol, const uint8_t *address, uint16_t port, const char *name);
/* Lets each destination be reported again. */
void forget_reported(void);
/* Both are for the oldest report that waits. */
size_t format_report(char line[MAX_LINE], int has_name);
void remove_report(void);

/* confine.c */
void confine(void);

static inline uint16_t get16(const uint8_t *at) { return at[0] << 8 | at[1]; }
static inline uint32_t get32(const uint8_t *at) { return (uint32_t)get16(at) << 16 | get16(at + 2); }
static inline void put16(uint8_t *at, uint16_t value) { at[0] = value >> 8, at[1] = value; }
static inline void put32(uint8_t *at, uint32_t value) { put16(at, value >> 16), put16(at + 2, value); }

static inline int is_v4(const uint8_t *address) {
  return !get32(address) && !get32(address + 4) && get32(address + 8) == 0xffff;
}
static inline void set_v4(uint8_t *address, const uint8_t *v4) {
  memset(address, 0, 10), put16(address + 10, 0xffff), memcpy(address + 12, v4, 4);
}
/* Includes the broadcast address. */
static inline int is_multicast(const uint8_t *address) { return is_v4(address) ? address[12] >= 224 : address[0] == 0xff; }

/* Of two delays. Without a sign, -1 is the longest. */
static inline int shorter(unsigned one, unsigned other) { return one < other ? one : other; }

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
