/* Edits /etc/hosts, /etc/resolv.conf and the name server's files, which have the names of private networks. */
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
#define NO_DOTS "options ndots:0"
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
  if (!has_ndots) fputs(NO_DOTS "\n", next);
}

static void restore_names(const char *file) {
  if (hosts && !strcmp(file, "hosts")) edit_file(file, edit_hosts);
  if (has_server && !strcmp(file, "resolv.conf")) edit_file(file, edit_resolver);
}

/* For the two edits below. */
static const char *earlier_text, *new_text;
/* The resolver's file names only the guest's own server, which asks the others. */
static int omits_servers;

static void edit_whole(char *old, FILE *next) { (void)old, fputs(new_text, next); }

static int has_line(const char *text, const char *line, size_t length) {
  for (size_t other; *text; text += other + !!text[other]) {
    if ((other = strcspn(text, "\n")) == length && !memcmp(text, line, length)) return 1;
  }
  return 0;
}

static void add_new_lines(FILE *next) {
  size_t length;
  for (const char *line = new_text; *line; line += length + !!line[length]) {
    length = strcspn(line, "\n");
    if (has_line(earlier_text, line, length) || (omits_servers && starts_with(line, "nameserver"))) continue;
    fwrite(line, 1, length, next), fputc('\n', next);
  }
}

static void edit_merged(char *old, FILE *next) {
  int is_added = 0;
  while (old && *old) {
    char *line = strsep(&old, "\n"), *bare = line + (starts_with(line, DISABLED) ? strlen(DISABLED) : 0);
    if (omits_servers && !strcmp(line, NO_DOTS) && strstr(new_text, "ndots:")) continue;
    if (!has_line(earlier_text, bare, strlen(bare)) || has_line(new_text, bare, strlen(bare))) fprintf(next, "%s\n", line);
    else if (!is_added++) add_new_lines(next);
  }
  if (!is_added) add_new_lines(next);
}

void replace_names(const char *file, const char *text) {
  new_text = text;
  edit_file(file, edit_whole), restore_names(file);
}

void merge_names(const char *file, const char *earlier, const char *text) {
  earlier_text = earlier, new_text = text, omits_servers = 0;
  if (has_server && !strcmp(file, "resolv.conf")) edit_file(UPSTREAM_FILE, edit_merged), omits_servers = 1;
  edit_file(file, edit_merged);
  if (!omits_servers) restore_names(file);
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
