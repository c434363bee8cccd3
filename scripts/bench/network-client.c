/*
 * Repeats one kind of network operation for a time, and prints the rate. One process does all of
 * them, because the start of a process in an emulated guest would hide the network's cost.
 *
 *   network-client download|upload|connect|query SECONDS   in a guest, with bench.example.com
 *   network-client serve PORT                              in a guest
 *   network-client incoming SECONDS PORT                   on the host, with its loopback
 */
#include <arpa/inet.h>
#include <err.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define HEADERS " HTTP/1.1\r\nHost: bench.example.com\r\n"
enum { TIMEOUT_S = 30 };
/* 0.4.0 keeps a socket for 10 s for each port from which a guest asks, and has only 1,024. */
enum { FIRST_QUERY_PORT = 20000, QUERY_PORTS = 900 };

static char buffer[128 * 1024];

static double now(void) {
  struct timespec time;
  clock_gettime(CLOCK_MONOTONIC, &time);
  return time.tv_sec + time.tv_nsec / 1e9;
}

static int connect_to(int type, in_addr_t address, int port) {
  struct sockaddr_in to = {AF_INET, htons(port), {address}};
  int fd = socket(AF_INET, type, 0);
  if (type == SOCK_DGRAM) {
    static int queries;
    struct sockaddr_in from = {AF_INET, htons(FIRST_QUERY_PORT + queries++ % QUERY_PORTS)};
    if (bind(fd, (void *)&from, sizeof from)) err(1, "bind");
  }
  if (connect(fd, (void *)&to, sizeof to)) err(1, "connect");
  return fd;
}

static long send_bytes(int fd, const void *bytes, long length) {
  if (write(fd, bytes, length) != length) err(1, "write");
  return length;
}

static long receive(int fd) {
  long length = read(fd, buffer, sizeof buffer);
  if (length <= 0) err(1, "read");
  return length;
}

/* Each query has a new socket and id, as with the C library's resolver. */
static in_addr_t query(void) {
  static unsigned char question[] = "\0\0\1\0\0\1\0\0\0\0\0\0\5bench\7example\3com\0\0\1\0\1";
  int fd = connect_to(SOCK_DGRAM, inet_addr("10.0.2.3"), 53);
  in_addr_t address;
  if (++question[1] == 0) question[0]++;
  send_bytes(fd, question, sizeof question - 1);
  long length = receive(fd);
  if (length < (long)sizeof question || buffer[7] != 1) errx(1, "the name has no address");
  memcpy(&address, buffer + length - sizeof address, sizeof address);
  close(fd);
  return address;
}

static int request(in_addr_t address, int port, const char *head) {
  int fd = connect_to(SOCK_STREAM, address, port);
  send_bytes(fd, head, strlen(head));
  return fd;
}

static void exchange(in_addr_t address, int port) {
  int fd = request(address, port, "GET /" HEADERS "Connection: close\r\n\r\n");
  receive(fd);
  if (memcmp(buffer, "HTTP/1.1 204", 12)) errx(1, "the request was refused");
  while (read(fd, buffer, sizeof buffer) > 0) continue;
  close(fd);
}

static void serve(int port) {
  static const char response[] = "HTTP/1.1 204 No Content\r\n\r\n";
  struct sockaddr_in own = {AF_INET, htons(port)};
  int listener = socket(AF_INET, SOCK_STREAM, 0);
  if (bind(listener, (void *)&own, sizeof own) || listen(listener, 128) || daemon(0, 0)) err(1, "listen");
  for (;;) {
    int fd = accept(listener, NULL, NULL);
    if (read(fd, buffer, sizeof buffer) > 0) send_bytes(fd, response, sizeof response - 1);
    close(fd);
  }
}

int main(int count, char **words) {
  if (count < 3) errx(2, "arguments are missing");
  const char *kind = words[1];
  if (!strcmp(kind, "serve")) serve(atoi(words[2]));
  alarm(TIMEOUT_S);
  int is_download = !strcmp(kind, "download"), is_upload = !strcmp(kind, "upload");
  int is_query = !strcmp(kind, "query"), is_incoming = count > 3;
  in_addr_t address = is_incoming ? htonl(INADDR_LOOPBACK) : query();
  int port = is_incoming ? atoi(words[3]) : 80, fd = -1;
  if (is_download) fd = request(address, port, "GET /endless" HEADERS "\r\n");
  if (is_upload) fd = request(address, port, "PUT /" HEADERS "Content-Length: 100000000000\r\n\r\n");
  double done = 0, began = now(), end = began + atof(words[2]);
  do {
    if (is_download) done += receive(fd) / 1e6;
    else if (is_upload) done += send_bytes(fd, buffer, sizeof buffer) / 1e6;
    else if (is_query) query(), done++;
    else exchange(address, port), done++;
  } while (now() < end);
  printf("%f\n", done / (now() - began));
}
