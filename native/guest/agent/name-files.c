/* Keeps the names of private networks in /etc/hosts, /etc/resolv.conf and the name server's files. */
#define _GNU_SOURCE
#include "addresses.h"
#include "environment.h"
#include "name-files.h"
#include "names.h"
#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

/* Ends each line that this file adds to /etc/hosts. */
#define OWN_LINE " # network"
#define DISABLED "# without a network: "

static char *hosts;
/* A server stays when the guest leaves its networks, because programs remember its address. */
static int has_table, has_server;

static int starts_with(const char *text, const char *start) { return !strncmp(text, start, strlen(start)); }

/* Atomic, and only for files that are not mounted. Returns an error number, or 0. */
static int replace_file(const char *name, const char *text) {
  int fd = openat(identity_fd, "next", O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
  int failed = write(fd, text, strlen(text)) != strlen(text) || renameat(identity_fd, "next", identity_fd, name);
  close(fd);
  return failed ? ENOSPC : 0;
}

static void edit_file(const char *name, void (*edit)(char *old, FILE *next)) {
  char *old = read_identity(name), *text = 0;
  size_t bytes = 0;
  FILE *next = old ? open_memstream(&text, &bytes) : 0;
  if (next) {
    edit(old, next);
    int fd = openat(identity_fd, name, O_WRONLY | O_CLOEXEC);
    /* A program that reads meanwhile must not find the file empty. */
    if (!fclose(next) && write(fd, text, bytes) == (ssize_t)bytes) (void)!ftruncate(fd, bytes);
    close(fd);
  }
  free(old), free(text);
}

/* Reports whether a network's line begins with this name. A fork has a name that none has. */
static int is_in_network(const char *names) {
  size_t length = strcspn(names, " ");
  for (const char *at = hosts; (at = strchr(at, '\t')); at++) {
    if (!strncmp(at + 1, names, length) && strchr(" \n", at[1 + length])) return 1;
  }
  return 0;
}

/* The names come first, so that the guest's own name means an address that others reach. */
static void edit_hosts(char *old, FILE *next) {
  /* The line with the card's first address would hide the names that the server has. */
  char card_line[INET_ADDRSTRLEN + 1];
  snprintf(card_line, sizeof card_line, "%s\t", inet_ntoa((struct in_addr){first_address()}));
  fputs(hosts, next);
  while (old && *old) {
    char *line = strsep(&old, "\n"), *mark = strstr(line, OWN_LINE);
    if (mark && !strcmp(mark, OWN_LINE)) continue;
    if (starts_with(line, DISABLED)) line += strlen(DISABLED);
    int hides = has_table && starts_with(line, card_line) && is_in_network(line + strlen(card_line));
    fprintf(next, "%s%s\n", hides ? DISABLED : "", line);
  }
}

static void edit_resolver(char *old, FILE *next) {
  int has_ndots = !!strstr(old, "ndots:");
  replace_file(UPSTREAM_FILE, old);
  fputs("nameserver " SERVER_TEXT "\n", next);
  while (old && *old) {
    char *line = strsep(&old, "\n");
    if (!starts_with(line, "nameserver")) fprintf(next, "%s\n", line);
  }
  /* A member's name comes before the same name in a search domain. */
  if (!has_ndots) fputs("options ndots:0\n", next);
}

void restore_names(const char *file) {
  if (hosts && !strcmp(file, "hosts")) edit_file(file, edit_hosts);
  if (has_server && !strcmp(file, "resolv.conf")) edit_file(file, edit_resolver);
}

int set_names(const char *lines, const char *table) {
  int error = *table || has_server ? replace_file(TABLE_FILE, table) : 0;
  if (!error && *table) error = start_name_server();
  if (error) return error;
  if (*table && !has_server) has_server = 1, restore_names("resolv.conf");
  /* An edit could lose a line that a program appends at that moment. */
  if (*table && has_table && hosts && !strcmp(hosts, lines)) return 0;
  free(hosts);
  hosts = strdup(lines);
  has_table = !!*table;
  restore_names("hosts");
  return 0;
}
