/*
 * Asks the name servers by UDP. Their answers allow addresses, and the guest might help somebody to
 * forge them. So each query has a port and a number that neither the guest nor QEMU learns.
 */
#include "sockets.h"
#include <errno.h>
#include <string.h>
#include <sys/random.h>
#include <unistd.h>

enum { MAX_QUERIES = 512, QUERY_MS = 30000, MAX_FORGERIES = 32, FORGERIES_MS = 3600000 };

static struct query {
  struct watcher watcher;
  int64_t until; /* 0 while the place is free */
  struct sender sender;
  uint8_t server[16];
  uint16_t id, own_id;
  int fd;
} queries[MAX_QUERIES];
/* No place from here on is in use. */
static struct query *end = queries;
/* Answers with a wrong number, in an hour. After some, nothing is learned by UDP until the next hour. */
static int forgeries;
static int64_t forgeries_until;

static void close_query(struct query *query) {
  close(query->fd), query->until = 0;
  while (end > queries && !end[-1].until) end--;
}

static void fail_query(const struct sender *sender, const uint8_t *server, int error) {
  if (!replaces_error(sender->port)) report_failure(sender, server, to_failure(error), server, DNS);
}

static void receive_answer(struct watcher *watcher, uint32_t events) {
  struct query *query = (struct query *)watcher;
  (void)events;
  if (!query->until) return;
  uint8_t *text = begin_reply(&query->sender) + UDP_BYTES;
  ssize_t bytes = recv(query->fd, text, MAX_IP_BYTES, 0);
  if (bytes < 0 && errno != EAGAIN) fail_query(&query->sender, query->server, errno), close_query(query);
  if (bytes < DNS_HEAD_BYTES) return;
  if (now_ms() > forgeries_until) forgeries = 0, forgeries_until = now_ms() + FORGERIES_MS;
  if (get16(text) != query->own_id) return (void)(forgeries += forgeries < MAX_FORGERIES);
  if (forgeries < MAX_FORGERIES) learn_answer(text, bytes);
  put16(text, query->id);
  if (!replaces_answer(query->sender.port, query->server, text)) send_udp_reply(&query->sender, query->server, DNS, bytes);
  close_query(query);
}

/* If all places are in use, the oldest query is given up. */
static struct query *find_place(void) {
  struct query *oldest = queries;
  for (struct query *query = queries; oldest->until && query < queries + MAX_QUERIES; query++)
    if (query->until < oldest->until) oldest = query;
  if (oldest->until) close_query(oldest);
  return oldest;
}

/* Returns the socket. */
static int ask(struct query *query, uint8_t *text, size_t bytes) {
  struct endpoint server = translate(query->server, DNS);
  union socket_address to = to_socket_address(&server);
  if (!server.port) return errno = ECONNREFUSED, -1;
  if (getrandom(&query->own_id, 2, 0) != 2) return -1;
  put16(text, query->own_id);
  int fd = open_datagram_socket(server.address, UDP, query - queries);
  if (fd < 0) return -1;
  if (connect(fd, &to.any, sizeof to) || send(fd, text, bytes, 0) < 0) return abandon(fd);
  return watch(DATAGRAMS, EPOLL_CTL_ADD, fd, EPOLLIN, &query->watcher) ? fd : abandon(fd);
}

void send_query(const struct packet *one) {
  struct sender sender = find_sender(one);
  uint8_t *text = one->load + UDP_BYTES;
  size_t bytes = one->load_bytes - UDP_BYTES;
  if (bytes < DNS_HEAD_BYTES) return;
  if (!allows_query(one->to, text, bytes))
    return send_udp_reply(&sender, one->to, DNS, write_query_refusal(text, bytes, begin_reply(&sender) + UDP_BYTES));
  if (has_node_proxy()) prepare_fallback(one);
  struct query *query = find_place();
  *query = (struct query){{receive_answer}, .sender = sender, .id = get16(text)};
  memcpy(query->server, one->to, 16);
  if ((query->fd = ask(query, text, bytes)) < 0) return fail_query(&sender, one->to, errno);
  query->until = now_ms() + QUERY_MS;
  if (query >= end) end = query + 1;
}

int expire_queries(void) {
  int64_t time = end > queries ? now_ms() : 0;
  int delay = -1;
  for (struct query *query = queries; query < end; query++) {
    if (query->until > time) delay = shorter(delay, query->until - time);
    else if (query->until) close_query(query);
  }
  return delay;
}
