/*
 * Stands between QEMU and a server, for a connection whose bytes are checked. QEMU gets one end of a
 * pair of Unix sockets, which must look like a TCP socket in two ways:
 *
 * - It becomes writable when the server has accepted. Until then, padding fills its buffer.
 * - It reports a reset. The preloaded library takes it for one if the relay closes its end before QEMU
 *   does, so a filter that is killed cannot make a download look complete.
 */
#include "site-check.h"
#include "sockets.h"
#include <errno.h>
#include <netinet/tcp.h>
#include <poll.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

/* A relay has a buffer only while bytes wait for the server, or for the check. */
enum { BUFFER_BYTES = MAX_UNCHECKED_BYTES, MAX_BUFFERS = 1024 };
/* A Unix socket is writable while it has used at most a quarter of its buffer. Linux doubles the sizes. */
enum { PADDING_BYTES = 4096, SEND_BUFFER_BYTES = 106496 };
enum { ROUNDS_PER_TURN = 8, LINGER_MS = 120000 };
#define EVENTS (EPOLLIN | EPOLLOUT | EPOLLET)

struct relay {
  struct watcher watcher;
  struct relay_options options;
  int qemu, passed;
  struct site_check *sites;
  struct name_stream queries;
  /* From `start` to `checked` the bytes wait for the server, and up to `end` for the check. */
  uint8_t *buffer;
  size_t start, checked, end;
  char is_connecting, has_input_ended, is_closed, is_upload_done, is_download_done;
  /* After the first two, what QEMU sends is discarded. */
  char is_refused, has_send_failed, has_failed;
};

static uint8_t *spare_buffer;
static int buffer_count;

static int take_buffer(struct relay *one) {
  if (one->buffer || buffer_count == MAX_BUFFERS) return one->buffer != 0;
  one->buffer = spare_buffer ? spare_buffer : malloc(BUFFER_BYTES), spare_buffer = 0;
  return one->buffer && ++buffer_count;
}

static void release_buffer(struct relay *one) {
  if (!one->buffer) return;
  free(spare_buffer);
  spare_buffer = one->buffer, one->buffer = 0, buffer_count--;
  one->start = one->checked = one->end = 0;
}

static int allows_site(void *context, const char *name) {
  const struct endpoint *to = &((struct relay *)context)->options.dialled;
  int verdict = judge_site(to->address, to->port, name);
  if (verdict != PASS) report_refusal(verdict, TCP, to->address, to->port, name);
  return verdict == PASS && *name;
}

/* The functions for the steps return whether they have made progress. */
static int fail(struct relay *one) { return one->has_failed = 1, 0; }

static int refuse_site(struct relay *one) {
  size_t bytes;
  const uint8_t *text = describe_site_refusal(one->sites, &bytes);
  if (!bytes || send(one->qemu, text, bytes, AT_ONCE) != bytes) return fail(one);
  reset_stream(one->options.server), shutdown(one->qemu, SHUT_WR);
  return one->is_refused = one->is_download_done = 1;
}

static int check_next_query(struct relay *one) {
  const uint8_t *data = one->buffer + one->checked;
  size_t bytes = one->end - one->checked;
  uint8_t refusal[LENGTH_BYTES + MAX_REFUSAL_BYTES];
  if (bytes < LENGTH_BYTES || bytes < LENGTH_BYTES + get16(data)) return 0;
  bytes = get16(data);
  if (!allows_query(one->options.dialled.address, data + LENGTH_BYTES, bytes)) {
    /* The refusal must not land within an answer of the server. */
    if (one->queries.bytes) return 0;
    put16(refusal, write_query_refusal(data + LENGTH_BYTES, bytes, refusal + LENGTH_BYTES));
    if (!get16(refusal)) return fail(one);
    if (send(one->qemu, refusal, LENGTH_BYTES + get16(refusal), AT_ONCE) < 0) return errno != EAGAIN && fail(one);
    one->start += LENGTH_BYTES + bytes;
  }
  one->checked += LENGTH_BYTES + bytes;
  return 1;
}

static int check_bytes(struct relay *one) {
  long bytes = one->end - one->checked;
  if (!bytes) return 0;
  if (one->options.check == QUERIES) return check_next_query(one);
  if (one->sites) bytes = check_guest_bytes(one->sites, one->buffer + one->checked, bytes);
  if (bytes == SITE_REFUSED) return refuse_site(one);
  one->checked += bytes;
  return bytes > 0;
}

static int receive_from_qemu(struct relay *one) {
  /* Without a free buffer, only a relay that needs one fails. */
  int has_room = take_buffer(one) && one->end - one->start < BUFFER_BYTES;
  if (one->start) memmove(one->buffer, one->buffer + one->start, one->end -= one->start);
  one->start = one->checked = 0;
  ssize_t count = has_room ? recv(one->qemu, one->buffer + one->end, BUFFER_BYTES - one->end, AT_ONCE)
                           : recv(one->qemu, &(char){0}, 1, AT_ONCE);
  if (count > 0) return has_room ? (one->end += count, 1) : fail(one);
  if (count < 0 && errno != EAGAIN) return fail(one);
  if (count < 0 && !one->has_input_ended) return 0;
  if (one->end && !one->is_download_done && (one->sites ? waits_for_server(one->sites) : one->queries.bytes)) return 0;
  /* The server must not take an incomplete stream for the whole. */
  if (one->end) return fail(one);
  shutdown(one->options.server, SHUT_WR), one->is_upload_done = 1;
  return 0;
}

static int upload(struct relay *one) {
  if (one->is_upload_done) return 0;
  if (one->is_refused || one->has_send_failed) one->start = one->checked = one->end;
  if (one->start == one->checked && !check_bytes(one)) {
    if (one->has_failed || !receive_from_qemu(one)) return 0;
    if (one->is_refused || one->has_send_failed || !check_bytes(one)) return 1;
  }
  if (one->start == one->checked) return 1;
  ssize_t sent = send(one->options.server, one->buffer + one->start, one->checked - one->start, AT_ONCE);
  /* The server's last bytes may say why, so the guest gets the reset after them. */
  if (sent < 0) return errno != EAGAIN && (one->has_send_failed = 1);
  one->start += sent;
  return 1;
}

/* What QEMU does not take stays in the server's socket, so this direction needs no buffer of its own. */
static int download(struct relay *one) {
  static uint8_t data[BUFFER_BYTES];
  if (one->is_download_done) return one->has_send_failed && fail(one);
  ssize_t count = recv(one->options.server, data, sizeof data, AT_ONCE | MSG_PEEK);
  if (!count) {
    if (!one->has_send_failed) shutdown(one->qemu, SHUT_WR);
    return one->is_download_done = 1;
  }
  if (count < 0 || (count = send(one->qemu, data, count, AT_ONCE)) < 0) return errno != EAGAIN && fail(one);
  if (one->sites) follow_server(one->sites, data, count);
  if (one->options.check == QUERIES && !follow_name_stream(&one->queries, data, count)) return fail(one);
  return recv(one->options.server, data, count, AT_ONCE | MSG_TRUNC) == count || fail(one);
}

static int poll_server(const struct relay *one) {
  struct pollfd state = {one->options.server, POLLOUT, 0};
  poll(&state, 1, 0);
  return state.revents;
}

static void finish_connecting(struct relay *one) {
  uint8_t padding[PADDING_BYTES];
  int events = poll_server(one);
  if (events & POLLERR || one->is_closed) fail(one);
  if (!events || one->has_failed) return;
  set_option(one->passed, SOL_SOCKET, SO_SNDBUF, SEND_BUFFER_BYTES);
  if (recv(one->qemu, padding, sizeof padding, AT_ONCE) != sizeof padding) fail(one);
  one->is_connecting = 0;
}

static int has_finished(const struct relay *one) {
  return one->is_closed && one->is_upload_done && !one->has_send_failed && !one->has_failed;
}

static void serve_relay(struct watcher *watcher, uint32_t events) {
  struct relay *one = (struct relay *)watcher;
  (void)events;
  if (one->is_connecting) finish_connecting(one);
  int has_progress = !one->is_connecting;
  for (int round = 0; has_progress && !one->has_failed && round < ROUNDS_PER_TURN; round++)
    has_progress = download(one), has_progress |= upload(one);
  if (one->has_failed || has_finished(one)) return one->options.on_end(one->options.owner);
  if (one->start == one->end) release_buffer(one);
  if (!has_progress) return;
  /* Other work comes first. A socket that is still ready then reports that again. */
  watch(STREAMS, EPOLL_CTL_MOD, one->qemu, EVENTS, watcher);
  watch(STREAMS, EPOLL_CTL_MOD, one->options.server, EVENTS, watcher);
}

static int prepare(struct relay *one) {
  static uint8_t padding[PADDING_BYTES];
  const struct relay_options *options = &one->options;
  if (options->check == SITES && !(one->sites = open_site_check(options->dialled.port, allows_site, one))) return 0;
  if (options->preamble_bytes) {
    if (!take_buffer(one)) return 0;
    memcpy(one->buffer, options->preamble, one->checked = one->end = options->preamble_bytes);
  }
  if ((one->is_connecting = poll_server(one) != POLLOUT)) {
    set_option(one->passed, SOL_SOCKET, SO_SNDBUF, PADDING_BYTES);
    if (send(one->passed, padding, sizeof padding, AT_ONCE) != sizeof padding) return 0;
  }
  return watch(STREAMS, EPOLL_CTL_ADD, one->qemu, EVENTS, &one->watcher) &&
         watch(STREAMS, EPOLL_CTL_ADD, options->server, EVENTS, &one->watcher);
}

struct relay *open_relay(const struct relay_options *options, int *passed) {
  int pair[2];
  struct relay *one = malloc(sizeof *one);
  if (!one || socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair)) return free(one), NULL;
  *one = (struct relay){{serve_relay}, *options, .qemu = pair[0], .passed = *passed = pair[1]};
  if (prepare(one)) return one;
  close_relay(one);
  return errno = ENOMEM, NULL;
}

void end_relay_input(struct relay *one, int is_closed) {
  one->has_input_ended = 1;
  if (is_closed) {
    one->is_closed = one->is_download_done = 1;
    /* A server that never reads the rest must not keep the connection for ever. */
    set_option(one->options.server, IPPROTO_TCP, TCP_USER_TIMEOUT, LINGER_MS);
  }
  serve_relay(&one->watcher, 0);
}

int is_relay_allowed(const struct relay *one) { return !one->sites || is_site_still_allowed(one->sites); }

void close_relay(struct relay *one) {
  /* A process that reads /proc can keep a closed socket alive, and with it the socket's events. */
  watch(STREAMS, EPOLL_CTL_DEL, one->qemu, 0, 0), watch(STREAMS, EPOLL_CTL_DEL, one->options.server, 0, 0);
  if (!has_finished(one)) reset_stream(one->options.server);
  close(one->qemu), close(one->passed);
  release_buffer(one), free(one->queries.message), free(one->sites), free(one);
}
