/*
 * Gives a guest the names of its present sandbox, and keeps what its programs have changed. The agent
 * remembers what the host gave before, which tells the host's lines from those of the programs.
 */
#define _GNU_SOURCE
#include "attachments.h"
#include "environment.h"
#include "identity.h"
#include "name-files.h"
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

enum { HOST_NAME, HOSTS, RESOLVER, MACHINE_ID, FILES };
static const char *const NAMES[FILES] = {"hostname", "hosts", "resolv.conf", "machine-id"};
static char *given_files[FILES], *given_name;

static void remember(char **given, const char *text) { free(*given), *given = strdup(text); }

static void renew_file(int file, const char *text, int is_name_chosen) {
  const char *name = NAMES[file], *given = given_files[file] ? given_files[file] : "";
  if (!strcmp(given, text)) return;
  char *present = read_identity(name);
  int is_unchanged = !present || !strcmp(present, given);
  if (is_unchanged || file == MACHINE_ID || (file == HOST_NAME && is_name_chosen)) replace_names(name, text);
  else if (file != HOST_NAME) merge_names(name, given, text);
  free(present), remember(given_files + file, text);
}

static void renew_host_name(const char *name, int is_chosen) {
  char present[HOST_NAME_MAX + 1] = "";
  if (given_name && !strcmp(given_name, name)) return;
  gethostname(present, sizeof present);
  if (!given_name || is_chosen || !strcmp(present, given_name)) sethostname(name, strlen(name));
  remember(&given_name, name);
}

void renew_identity(struct reader *from) {
  const char *name = read_text(from), *texts[FILES] = {0};
  for (uint32_t count = read_u32(from); count > 0 && from->at < from->end; count--) {
    const char *file = read_text(from), *text = read_text(from);
    for (int at = 0; at < FILES; at++) if (!strcmp(file, NAMES[at])) texts[at] = text;
  }
  int is_name_chosen = read_u32(from);
  if (*name && is_in_guest) renew_host_name(name, is_name_chosen);
  for (int at = 0; at < FILES && identity_fd >= 0; at++) if (texts[at]) renew_file(at, texts[at], is_name_chosen);
  if (texts[MACHINE_ID]) note_sandbox(texts[MACHINE_ID]);
}
