/* Saves round trips while a program creates many files. The client sends a summary of the folder
 * with each new file, which answers the two requests that precede the next: for the folder's
 * attributes, and for the new name. */
#include "folder-cache.h"
#include "timing.h"
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

enum { SUMMARY_MS = 1000 };
struct release { uint64_t handle; uint32_t open_flags, unlocks; };

int take_summary(struct folder_cache *cache, const uint8_t *notice, size_t bytes) {
  struct fuse_response head;
  memcpy(&head, notice, sizeof head);
  cache->summary.node = 0;
  if (head.error != NOTICE_SUMMARY) return 0;
  size_t length = bytes - sizeof head, fixed = sizeof cache->summary - sizeof cache->summary.names;
  if (length <= fixed || length > sizeof cache->summary) return 1;
  memcpy(&cache->summary, notice + sizeof head, length);
  cache->name_bits = 8 * (length - fixed);
  cache->expires_at = now_ms() + SUMMARY_MS;
  return 1;
}

/* A Bloom filter with both halves of the FNV-1a hash, as in folder-summaries.ts. */
static int may_exist(const struct folder_cache *cache, const uint8_t *name) {
  uint32_t hash = 2166136261;
  while (*name) hash = (hash ^ *name++) * 16777619;
  uint32_t low = (hash & 0xffff) % cache->name_bits, high = (hash >> 16) % cache->name_bits;
  return cache->summary.names[low / 8] >> low % 8 & cache->summary.names[high / 8] >> high % 8 & 1;
}

static int respond(int device, const struct fuse_request *request, const void *body, size_t bytes) {
  struct { struct fuse_response head; struct fuse_entry room; } response;
  response.head = (struct fuse_response){sizeof response.head + bytes, 0, request->unique};
  memcpy(&response.room, body, bytes);
  (void)!write(device, &response, response.head.bytes);
  return 1;
}

int may_wait(const struct folder_cache *cache, const struct fuse_request *request) {
  const struct release *release = (const void *)(request + 1);
  if (!cache->summary.node || request->opcode != FUSE_RELEASE) return 0;
  return (release->open_flags & 3) == O_WRONLY && !release->unlocks;
}

int respond_from_cache(struct folder_cache *cache, int device, const struct fuse_request *request) {
  const void *body = request + 1;
  uint32_t opcode = request->opcode;
  /* The kernel only asks if it checks no permissions. The client then only refuses execution. */
  if (opcode == FUSE_ACCESS && !(*(const uint32_t *)body & X_OK)) return respond(device, request, "", 0);
  /* These also change a second folder. */
  if (opcode == FUSE_RENAME || opcode == FUSE_RENAME2 || opcode == FUSE_RMDIR) cache->summary.node = 0;
  if (!request->node || request->node != cache->summary.node) return 0;
  if ((opcode != FUSE_GETATTR && opcode != FUSE_LOOKUP) || now_ms() > cache->expires_at) {
    cache->summary.node = 0;
    return 0;
  }
  const struct fuse_attribute_response *attributes = &cache->summary.attributes;
  if (opcode == FUSE_GETATTR) return respond(device, request, attributes, sizeof *attributes);
  struct fuse_entry missing = {.name_seconds = attributes->seconds};
  return !may_exist(cache, body) && respond(device, request, &missing, sizeof missing);
}
