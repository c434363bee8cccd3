/* Keeps the mounts inside a served volume when another sandbox renames a folder above them. The kernel
 * detaches them if it finds the old name missing, but moves them along if it first finds the new name. */
#define _GNU_SOURCE
#include "folder-mount.h"
#include "folder-session.h"
#include "payload.h"
#include "timing.h"
#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum { ROOT_NODE = 1, ENTRY_BYTES = 128, MODE_AT = 100, MAX_RECENT = 256, MAX_DEPTH = 64, NOTICE_MS = 1000 };

/* The folders that were looked up last, and all that lead to a mount. The latest comes first. */
struct known_folder { struct known_folder *next; uint64_t parent, node; long noticed_at; char name[]; };

static struct known_folder **find_node(struct folder_session *session, uint64_t node) {
  struct known_folder **link = &session->folders;
  while (*link && (*link)->node != node) link = &(*link)->next;
  return link;
}

static struct known_folder **find_name(struct folder_session *session, uint64_t parent, const char *name) {
  struct known_folder **link = &session->folders;
  while (*link && ((*link)->parent != parent || strcmp((*link)->name, name))) link = &(*link)->next;
  return link;
}

static void forget(struct known_folder **link) {
  struct known_folder *one = *link;
  if (one) *link = one->next, free(one);
}

/* Of the volume's own path, only the last part is compared, because links may lead there. */
static int has_mounts(struct folder_session *session, const struct known_folder *one) {
  char path[PATH_MAX], *start = path + sizeof path;
  const char *last = strrchr(session->path, '/');
  for (int depth = 0; depth < MAX_DEPTH; depth++) {
    const char *part = one ? one->name : last ? last + 1 : session->path;
    size_t length = strlen(part);
    if (start - path <= length) return 0;
    *--start = depth ? '/' : 0;
    start = memcpy(start - length, part, length);
    if (!one) return leads_to_mount(start);
    if (one->parent == ROOT_NODE) one = 0;
    else if (!(one = *find_node(session, one->parent))) return 0;
  }
  return 0;
}

static void put_first(struct folder_session *session, struct known_folder *one) {
  one->next = session->folders, session->folders = one;
}

static void remember(struct folder_session *session, uint64_t parent, const char *name, uint64_t node) {
  forget(find_node(session, node));
  struct known_folder *one = calloc(1, sizeof *one + strlen(name) + 1);
  if (!one) return;
  one->parent = parent, one->node = node, strcpy(one->name, name);
  put_first(session, one);
  int count = 0;
  for (; one; one = one->next) count++;
  /* A new folder replaces the oldest folder without mounts. */
  for (int left = count > MAX_RECENT ? count - 1 : 0; left--;) {
    struct known_folder **last = &session->folders;
    while ((*last)->next) last = &(*last)->next;
    if (has_mounts(session, one = *last)) *last = 0, put_first(session, one);
    else forget(last), left = 0;
  }
}

void add_known_node(struct folder_session *session, struct fuse_request *request) {
  struct known_folder *one = *find_name(session, request->node, (const char *)(request + 1));
  if (one) request->extensions |= KNOWS_NODE, request->uid = one->node, request->gid = one->node >> 32;
}

/* The helper's own look-up may pass the old name, which must not start a loop. */
static void look_up_new_path(struct folder_session *session, struct known_folder *one, struct reader path) {
  struct { struct fuse_response head; char path[PIPE_BUF - sizeof(struct fuse_response)]; } notice;
  size_t length = path.end - path.at;
  if (length > sizeof notice.path || (one->noticed_at && now_ms() - one->noticed_at < NOTICE_MS)) return;
  one->noticed_at = now_ms();
  notice.head = (struct fuse_response){sizeof notice.head + length, NOTICE_LOOK_UP, 0};
  memcpy(notice.path, path.at, length);
  (void)!write(session->notices, &notice, notice.head.bytes);
}

/* Sees the responses to LOOKUP and MKDIR. Returns as `intercept_response`. */
int note_entry(struct folder_session *session, const struct fuse_request *request, struct reader body) {
  const char *name = (const char *)(request + 1) + (request->opcode == FUSE_MKDIR ? 8 : 0);
  struct known_folder **known = find_name(session, request->node, name);
  struct { struct fuse_response head; uint8_t entry[ENTRY_BYTES]; } response = {{sizeof response, 0, request->unique}, {0}};
  if (body.end - body.at < ENTRY_BYTES) return 0;
  int has_moved = body.end - body.at > ENTRY_BYTES;
  /* The kernel's entry may have got its new name meanwhile. */
  struct known_folder *moved = has_moved ? *find_node(session, request->uid | (uint64_t)request->gid << 32) : 0;
  if (moved && has_mounts(session, moved)) {
    look_up_new_path(session, moved, (struct reader){body.at + ENTRY_BYTES, body.end});
    /* The only error after which the kernel keeps its entry. */
    response.head = (struct fuse_response){sizeof response.head, -ENOMEM, request->unique};
  } else {
    memcpy(response.entry, body.at, ENTRY_BYTES);
    forget(known);
    if (S_ISDIR(read_u32(&(struct reader){body.at + MODE_AT, body.end}))) remember(session, request->node, name, read_u64(&body));
  }
  (void)!write(session->device, &response, response.head.bytes);
  return 1;
}

void forget_folders(struct folder_session *session) {
  while (session->folders) forget(&session->folders);
}
