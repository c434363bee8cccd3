/* Keeps an append in one piece, so that no other writer's line lands inside. A handle that may be
 * mapped needs the page cache, which ends a request at the end of the first page, and sends the
 * remainder only after the response. So the agent responds, and sends both parts as one request. */
#include "session-protocol.h"
#include "split-appends.h"
#include "timing.h"
#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { PAGE_BYTES = 4096, WRITE_UNCACHED = 2 };
/* An append may also have ended with its page. Other threads' requests then wait for this long. */
enum { SECOND_PART_MS = 250 };

static int is_cached_append(const struct write_request *request) {
  if (request->head.opcode != FUSE_WRITE) return 0;
  return request->open_flags & O_APPEND && !(request->kind & (WRITE_FROM_MAPPING | WRITE_UNCACHED));
}

static void respond(int device, uint64_t unique, int error, uint32_t written) {
  struct write_response response = {{error ? sizeof response.head : sizeof response, error, unique}, written, 0};
  (void)!write(device, &response, response.head.bytes);
}

void accept_first_part(int device, struct fuse_request *head) {
  struct write_request *request = (void *)head;
  if (!is_cached_append(request)) return;
  if (request->bytes == PAGE_BYTES || request->offset % PAGE_BYTES + request->bytes != PAGE_BYTES) return;
  request->waits_until = now_ms() + SECOND_PART_MS;
  respond(device, head->unique, 0, request->accepted = request->bytes);
}

int awaits_second_part(const struct fuse_request *head) {
  return count_accepted(head) && (long)((const struct write_request *)head)->waits_until > now_ms();
}

int join_parts(struct fuse_request **unsent, const struct fuse_request *next) {
  struct write_request *first = (void *)*unsent, *both;
  const struct write_request *second = (const void *)next;
  if (!count_accepted(&first->head) || first->head.is_repeated || !first->waits_until || first->head.pid != next->pid) return 0;
  /* Any other request of the thread shows that its append has ended. */
  first->waits_until = 0;
  if (!is_cached_append(second) || next->node != first->head.node || second->handle != first->handle) return 0;
  if (second->offset != first->offset + first->bytes || first->bytes + second->bytes > FUSE_DATA_BYTES) return 0;
  if (!(both = malloc(next->bytes + first->bytes))) return 0;
  *both = *second;
  both->head.bytes += first->bytes;
  both->offset = first->offset;
  both->bytes += both->accepted = first->bytes;
  memcpy(both->data, first->data, first->bytes);
  memcpy(both->data + first->bytes, second->data, second->bytes);
  free(first);
  *unsent = &both->head;
  return 1;
}

uint32_t count_accepted(const struct fuse_request *request) {
  return request->opcode == FUSE_WRITE ? ((const struct write_request *)request)->accepted : 0;
}

int finish_append(int device, const struct fuse_request *head, const uint8_t *bytes, size_t count) {
  const struct write_request *request = (const void *)head;
  struct write_response response = {0};
  memcpy(&response, bytes, count < sizeof response ? count : sizeof response);
  int is_written = !response.head.error && response.bytes >= request->accepted;
  if (request->bytes > request->accepted) {
    respond(device, head->unique, response.head.error, is_written ? response.bytes - request->accepted : 0);
  }
  return is_written;
}
