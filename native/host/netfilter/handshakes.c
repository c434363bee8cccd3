/*
 * Lets the connections to a forwarded port begin one after the other. A guest drops a SYN while its
 * server's backlog is full, and QEMU repeats it only after 6, 18 and 42 seconds, for all clients at
 * once. The filter holds the SYNs instead, and repeats the oldest one until the guest takes it.
 */
#include "netfilter.h"
#include <string.h>

enum { MAX_PORTS = 128, MAX_HELD = 4096, MAX_SYN_BYTES = 128 };
/* QEMU gives a connection up after 75 seconds. */
enum { FIRST_RETRY_MS = 20, LAST_RETRY_MS = 320, GIVE_UP_MS = 75000 };

struct syn {
  struct syn *next;
  int64_t until;
  uint16_t peer, bytes;
  uint8_t frame[MAX_SYN_BYTES];
};

static struct queue {
  struct syn *first;
  /* When the first SYN is sent next, and the pause after that. */
  int64_t due;
  int pause, is_answered;
  uint16_t port;
} queues[MAX_PORTS];
static int queue_count;

static struct syn pool[MAX_HELD], *unused;
static int pool_count;

static struct queue *find_queue(uint16_t port) {
  for (struct queue *one = queues; one < queues + queue_count; one++)
    if (one->port == port) return one;
  return 0;
}

static void remove_first(struct queue *from) {
  struct syn *first = from->first;
  *from = (struct queue){.port = from->port, .first = first->next, .pause = FIRST_RETRY_MS};
  first->next = unused, unused = first;
  if (!from->first) *from = queues[--queue_count];
}

int hold_syn(const struct packet *one) {
  uint16_t peer = get16(one->load), port = get16(one->load + 2);
  size_t bytes = one->ip - one->frame + one->ip_bytes;
  struct queue *queue = find_queue(port);
  if (bytes > MAX_SYN_BYTES || (!unused && pool_count == MAX_HELD)) return 0;
  if (!queue) {
    if (queue_count == MAX_PORTS) return 0;
    queue = &queues[queue_count++];
    *queue = (struct queue){.port = port, .pause = FIRST_RETRY_MS};
  }
  /* A repeated SYN keeps its place. */
  struct syn **place = &queue->first;
  while (*place && (*place)->peer != peer) place = &(*place)->next;
  if (!*place) {
    if (unused) *place = unused, unused = unused->next;
    else *place = &pool[pool_count++];
    (*place)->next = 0, (*place)->peer = peer;
  }
  (*place)->until = now_ms() + GIVE_UP_MS, (*place)->bytes = bytes;
  memcpy((*place)->frame, one->frame, bytes);
  return 1;
}

void follow_handshake(int side, const struct packet *one) {
  const uint8_t *from = one->load, *to = one->load + 2, flags = one->load[13];
  struct queue *queue = find_queue(get16(side == GUEST ? from : to));
  if (!queue || queue->first->peer != get16(side == GUEST ? to : from)) return;
  /* The next SYN follows the last ACK, which a backlog filled in between would drop as well. */
  if (side == GUEST ? flags & RST : queue->is_answered) remove_first(queue);
  else if (side == GUEST && flags & SYN) queue->is_answered = 1, queue->due = now_ms() + LAST_RETRY_MS;
}

const uint8_t *next_syn(size_t *bytes) {
  int64_t time = queue_count ? now_ms() : 0;
  for (struct queue *one = queues; one < queues + queue_count;) {
    if (one->first->until < time) remove_first(one);
    else if (one->due > time) one++;
    else {
      one->due = time + one->pause;
      if (one->pause < LAST_RETRY_MS) one->pause *= 2;
      *bytes = one->first->bytes;
      return one->first->frame;
    }
  }
  return 0;
}

int syn_delay(void) {
  if (!queue_count) return -1;
  int64_t due = queues[0].due, time = now_ms();
  for (int at = 1; at < queue_count; at++)
    if (queues[at].due < due) due = queues[at].due;
  return due > time ? due - time : 0;
}
