/* The name server's sockets. They listen on free ports, so that the guest's own servers can bind
 * port 53 of all addresses. A BPF program gives them what is sent to 127.0.0.11:53. Unlike a NAT
 * rule, it needs no modules, and survives a program that flushes the firewall. */
#define _GNU_SOURCE
#include "environment.h"
#include "names.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* From <linux/bpf.h>. */
enum { CREATE_MAP = 0, UPDATE_MAP = 2, LOAD_PROGRAM = 5, CREATE_LINK = 28 };
enum { SOCKET_MAP = 15, LOOKUP_PROGRAM = 30, AT_LOOKUP = 36, IS_MAP = 1, PASS = 1 };
enum { MAP_LOOKUP = 1, SOCKET_RELEASE = 86, SOCKET_ASSIGN = 124 };
enum { PROTOCOL_AT = 12, ADDRESS_AT = 40, PORT_AT = 60 };
enum {
  LOAD = 0x61, LOAD_WIDE = 0x18, STORE = 0x63, COPY = 0xbf, SET = 0xb7, ADD = 0x07,
  SKIP_IF_EQUAL = 0x15, SKIP_UNLESS_EQUAL = 0x55, CALL = 0x85, EXIT = 0x95
};
struct instruction { uint8_t code, to : 4, from : 4; int16_t offset; int32_t value; };

static int load_program(int map) {
  const struct instruction code[] = {
    /* Each skip leads to the last line. */
    {LOAD, 2, 1, PORT_AT, 0}, {SKIP_UNLESS_EQUAL, 2, 0, 18, DNS_PORT},
    {LOAD, 2, 1, ADDRESS_AT, 0}, {SKIP_UNLESS_EQUAL, 2, 0, 16, htonl(SERVER_ADDRESS)},
    /* socket = map[protocol] */
    {COPY, 6, 1, 0, 0}, {LOAD, 2, 1, PROTOCOL_AT, 0}, {STORE, 10, 2, -4, 0},
    {LOAD_WIDE, 1, IS_MAP, 0, map}, {0}, {COPY, 2, 10, 0, 0}, {ADD, 2, 0, 0, -4},
    {CALL, 0, 0, 0, MAP_LOOKUP}, {SKIP_IF_EQUAL, 0, 0, 7, 0}, {COPY, 7, 0, 0, 0},
    {COPY, 1, 6, 0, 0}, {COPY, 2, 7, 0, 0}, {SET, 3, 0, 0, 0}, {CALL, 0, 0, 0, SOCKET_ASSIGN},
    {COPY, 1, 7, 0, 0}, {CALL, 0, 0, 0, SOCKET_RELEASE},
    {SET, 0, 0, 0, PASS}, {EXIT, 0, 0, 0, 0},
  };
  struct { uint32_t type, count; const void *code, *licence; uint32_t unused[11], hook; } program = {
    LOOKUP_PROGRAM, sizeof code / sizeof *code, code, "", {0}, AT_LOOKUP};
  return syscall(SYS_bpf, LOAD_PROGRAM, &program, sizeof program);
}

/* Returns the map of sockets by protocol, or -1. The program stays attached for good. */
static int attach_program(void) {
  uint32_t shape[] = {SOCKET_MAP, sizeof(uint32_t), sizeof(uint64_t), IPPROTO_UDP + 1};
  int map = syscall(SYS_bpf, CREATE_MAP, shape, sizeof shape);
  int link[] = {load_program(map), openat(proc_fd, "self/ns/net", O_RDONLY | O_CLOEXEC), AT_LOOKUP};
  if (syscall(SYS_bpf, CREATE_LINK, link, sizeof link) < 0) close(map), map = -1;
  close(link[0]), close(link[1]);
  return map;
}

/* Without a map, as in a kernel without BPF, the socket has to take port 53 itself. */
static int listen_on(int fd, uint32_t protocol, int map) {
  struct sockaddr_in own = {AF_INET, map < 0 ? htons(DNS_PORT) : 0, {htonl(SERVER_ADDRESS)}, {0}};
  uint64_t value = fd, entry[] = {map, (uintptr_t)&protocol, (uintptr_t)&value};
  if (map < 0) setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &(int){1}, sizeof(int));
  return bind(fd, (void *)&own, sizeof own) || (protocol == IPPROTO_TCP && listen(fd, SOMAXCONN)) ||
    (map >= 0 && syscall(SYS_bpf, UPDATE_MAP, entry, sizeof entry));
}

int open_name_sockets(int sockets[NAME_SOCKETS]) {
  static int map = -1;
  if (map < 0) map = attach_program();
  sockets[UDP_SOCKET] = socket(AF_INET, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  sockets[TCP_SOCKET] = socket(AF_INET, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0);
  sockets[RAW_SOCKET] = socket(AF_INET, SOCK_RAW | SOCK_CLOEXEC, IPPROTO_RAW);
  int failed = sockets[RAW_SOCKET] < 0 || listen_on(sockets[UDP_SOCKET], IPPROTO_UDP, map) ||
    listen_on(sockets[TCP_SOCKET], IPPROTO_TCP, map);
  return failed ? errno : 0;
}
