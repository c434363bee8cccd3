/* Receives DNS queries by UDP and TCP, and forwards those about other names. Forwarded queries
 * leave the guest like those of any program, so the sandbox's network rules apply to them. */
#define _GNU_SOURCE
#include "environment.h"
#include "helpers.h"
#include "names.h"
#include "words.h"
#include <errno.h>
#include <netdb.h>
#include <netinet/ip.h>
#include <netinet/udp.h>
#include <poll.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <unistd.h>

/* Resolvers wait 5 s, which leaves time for a second server. */
enum { UPSTREAM_SECONDS = 4, IDLE_SECONDS = 10, MAX_THREADS = 256, STACK_BYTES = 262144 };
enum { PLAIN_UDP_BYTES = 512, MAX_QUERY_BYTES = 4096, SERVER_FAILURE = 2, REFUSED = 5 };

/* `connection` is -1 for UDP. */
struct request { int connection; struct sockaddr_in client; size_t bytes; uint8_t query[MAX_QUERY_BYTES]; };

static _Atomic int thread_count;

static void set_timeout(int fd, int seconds) {
  struct timeval limit = {seconds, 0};
  setsockopt(fd, SOL_SOCKET, SO_RCVTIMEO, &limit, sizeof limit);
  setsockopt(fd, SOL_SOCKET, SO_SNDTIMEO, &limit, sizeof limit);
}

static int send_message(int fd, int is_tcp, uint8_t *message, size_t bytes) {
  uint16_t length = htons(bytes);
  struct iovec parts[] = {{&length, is_tcp ? sizeof length : 0}, {message, bytes}};
  return sendmsg(fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, 0) == parts[0].iov_len + bytes;
}

/* Returns 0 unless a whole message comes. */
static size_t receive_message(int fd, int is_tcp, uint8_t *message, size_t room) {
  uint16_t length = 0;
  if (is_tcp && (recv(fd, &length, 2, MSG_WAITALL) != 2 || !length || ntohs(length) > room)) return 0;
  ssize_t bytes = recv(fd, message, is_tcp ? ntohs(length) : room, MSG_WAITALL);
  return bytes < DNS_HEAD_BYTES || bytes < ntohs(length) ? 0 : bytes;
}

/* Returns 0 if the next server should be asked. */
static size_t ask_server(const char *server, struct request *request, uint8_t *response) {
  int is_tcp = request->connection >= 0;
  struct addrinfo *to, hints = {.ai_flags = AI_NUMERICHOST, .ai_socktype = is_tcp ? SOCK_STREAM : SOCK_DGRAM};
  if (!strcmp(server, SERVER_TEXT) || getaddrinfo(server, "53", &hints, &to)) return 0;
  int fd = socket(to->ai_family, to->ai_socktype, 0);
  size_t bytes = 0;
  set_timeout(fd, UPSTREAM_SECONDS);
  if (!connect(fd, to->ai_addr, to->ai_addrlen) && send_message(fd, is_tcp, request->query, request->bytes)) {
    do bytes = receive_message(fd, is_tcp, response, MAX_MESSAGE_BYTES);
    while (bytes && memcmp(response, request->query, 2));
  }
  close(fd), freeaddrinfo(to);
  int error = bytes ? response[3] & 15 : 0;
  return error == SERVER_FAILURE || error == REFUSED ? 0 : bytes;
}

static size_t forward(struct request *request, uint8_t *response) {
  char *text = read_identity(UPSTREAM_FILE), *rest = text;
  size_t bytes = 0;
  for (char *line; !bytes && (line = strsep(&rest, "\n"));) {
    char *server = find_word(line, 1);
    server[strcspn(server, BLANKS)] = 0;
    if (!strncmp(line, "nameserver", 10) && *server) bytes = ask_server(server, request, response);
  }
  free(text);
  return bytes ? bytes : answer_failure(request->query, request->bytes, response);
}

/* Reads the table each time, so that a change holds as soon as the agent has confirmed it. */
static size_t answer(const struct request *request, uint8_t *response, size_t room) {
  char *table = read_identity(TABLE_FILE);
  size_t bytes = answer_query(table, request->query, request->bytes, response, room);
  free(table);
  return bytes;
}

/* Clients accept a response only from port 53, to which no socket is bound. */
static void send_datagram(struct sockaddr_in *to, uint8_t *response, size_t bytes) {
  struct iphdr ip = {.version = 4, .ihl = 5, .ttl = IPDEFTTL, .protocol = IPPROTO_UDP,
                     .saddr = htonl(SERVER_ADDRESS), .daddr = to->sin_addr.s_addr};
  struct udphdr udp = {.source = htons(DNS_PORT), .dest = to->sin_port, .len = htons(sizeof udp + bytes)};
  struct iovec parts[] = {{&ip, sizeof ip}, {&udp, sizeof udp}, {response, bytes}};
  struct msghdr message = {.msg_name = to, .msg_namelen = sizeof *to, .msg_iov = parts, .msg_iovlen = 3};
  sendmsg(RAW_SOCKET, &message, 0);
}

static void serve_connection(struct request *request, uint8_t *response) {
  int fd = request->connection;
  set_timeout(fd, IDLE_SECONDS);
  while ((request->bytes = receive_message(fd, 1, request->query, MAX_QUERY_BYTES))) {
    size_t bytes = answer(request, response, MAX_MESSAGE_BYTES);
    if (!send_message(fd, 1, response, bytes ? bytes : forward(request, response))) break;
  }
  close(fd);
}

static void *run_thread(void *argument) {
  struct request *request = argument;
  uint8_t response[MAX_MESSAGE_BYTES];
  if (request->connection >= 0) serve_connection(request, response);
  else send_datagram(&request->client, response, forward(request, response));
  free(request);
  thread_count--;
  return 0;
}

/* Returns whether a thread has taken a copy of the request. */
static int start_thread(const struct request *request) {
  struct request *copy = thread_count < MAX_THREADS ? malloc(sizeof *copy) : 0;
  if (!copy) return 0;
  *copy = *request;
  pthread_t thread;
  pthread_attr_t options;
  pthread_attr_init(&options);
  pthread_attr_setstacksize(&options, STACK_BYTES);
  pthread_attr_setdetachstate(&options, PTHREAD_CREATE_DETACHED);
  if (pthread_create(&thread, &options, run_thread, copy)) return free(copy), 0;
  thread_count++;
  return 1;
}

/* The members' names need no thread, so a silent server never delays them. */
static void take_datagram(void) {
  struct request request = {.connection = -1};
  uint8_t response[PLAIN_UDP_BYTES];
  socklen_t size = sizeof request.client;
  ssize_t received = recvfrom(UDP_SOCKET, request.query, MAX_QUERY_BYTES, 0, (void *)&request.client, &size);
  int is_response = request.query[2] >> 7;
  if (received < DNS_HEAD_BYTES || is_response) return;
  request.bytes = received;
  size_t bytes = answer(&request, response, sizeof response);
  if (!bytes && !start_thread(&request)) bytes = answer_failure(request.query, received, response);
  if (bytes) send_datagram(&request.client, response, bytes);
}

static void take_connection(void) {
  struct request request = {.connection = accept(TCP_SOCKET, 0, 0)};
  if (request.connection >= 0 && !start_thread(&request)) close(request.connection);
}

static _Noreturn void serve(void) {
  (void)!getrandom(&first_turn, sizeof first_turn, GRND_NONBLOCK);
  for (;;) {
    struct pollfd polled[] = {{UDP_SOCKET, POLLIN, 0}, {TCP_SOCKET, POLLIN, 0}};
    poll(polled, 2, -1);
    if (polled[0].revents) take_datagram();
    if (polled[1].revents) take_connection();
  }
}

int start_name_server(void) {
  static int pid;
  if (pid > 0 && !waitid(P_PID, pid, &(siginfo_t){0}, WEXITED | WNOHANG | WNOWAIT)) return 0;
  int descriptors[] = {[NAME_SOCKETS] = identity_fd}, error = open_name_sockets(descriptors);
  if (!error && (pid = fork_helper(NAME_SOCKETS + 1, descriptors)) < 0) error = errno;
  if (!error && !pid) identity_fd = NAME_SOCKETS, serve();
  for (int i = 0; i < NAME_SOCKETS; i++) close(descriptors[i]);
  return error;
}
