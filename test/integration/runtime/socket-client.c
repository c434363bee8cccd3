/*
 * Runs in a guest: tcp|urgent|udp|expiring|dns HOST PORT BYTES. Sends a pattern of that length, and prints
 * how much of the pattern came back, and how the exchange ended.
 */
#include <errno.h>
#include <netdb.h>
#include <netinet/tcp.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static const char query[] = "\0\x21" "id\1\0\0\1\0\0\0\0\0\0\3api\7example\3com\0\0\1\0\1";

int main(int count, char **words) {
  const char *mode = words[1];
  int is_expiring = !strcmp(mode, "expiring"), is_udp = is_expiring || !strcmp(mode, "udp");
  size_t size = atol(words[4]), received = 0;
  unsigned char *pattern = malloc(size + 1), *back = malloc(size + 1);
  for (size_t at = 0; at < size; at++) pattern[at] = at % 251;
  struct addrinfo *to, hints = {.ai_socktype = is_udp ? SOCK_DGRAM : SOCK_STREAM};
  if (getaddrinfo(words[2], words[3], &hints, &to)) return puts("no such name"), 0;
  int fd = socket(to->ai_family, to->ai_socktype, 0), one = 1;
  if (connect(fd, to->ai_addr, to->ai_addrlen)) return printf("connect: %m\n"), 0;
  if (!strcmp(mode, "dns")) {
    write(fd, query, sizeof query - 1), recv(fd, back, size, MSG_WAITALL), back += size - 4;
    return printf("%d.%d.%d.%d\n", back[0], back[1], back[2], back[3]), 0;
  }
  /* Finds out about a reset that was lost. */
  setsockopt(fd, SOL_SOCKET, SO_KEEPALIVE, &one, 4);
  setsockopt(fd, IPPROTO_TCP, TCP_KEEPIDLE, &(int){3}, 4), setsockopt(fd, IPPROTO_TCP, TCP_KEEPINTVL, &(int){3}, 4);
  if (is_expiring) setsockopt(fd, IPPROTO_IP, IP_TTL, &one, 4), setsockopt(fd, IPPROTO_IP, IP_RECVERR, &one, 4);
  if (is_udp) send(fd, pattern, size, 0);
  else if (!fork()) return send(fd, pattern, size, strcmp(mode, "urgent") ? 0 : MSG_OOB), shutdown(fd, SHUT_WR);
  ssize_t last;
  while ((last = read(fd, back + received, size + 1 - received)) > 0 && (received += last) && !is_udp);
  printf("%zu %s, %s\n", received, memcmp(back, pattern, received) ? "wrong" : "right", last < 0 ? strerror(errno) : "end");
}
