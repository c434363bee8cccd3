/* The name server at 127.0.0.11: a process of its own, which reads what the agent writes to two
 * files outside of the image's root. It needs no host, so it responds while the daemon restarts. */
#ifndef NAMES_H
#define NAMES_H

#include <stddef.h>
#include <stdint.h>

#define SERVER_TEXT "127.0.0.11"
/* Lines of `RANK ADDRESS NETWORK NAME...`, in the order of their ranks. */
#define TABLE_FILE "names"
/* The guest's resolv.conf as it was without the name server. */
#define UPSTREAM_FILE "upstream.conf"
enum { SERVER_ADDRESS = 0x7f00000b, DNS_PORT = 53, DNS_HEAD_BYTES = 12, MAX_MESSAGE_BYTES = 65535 };

/* name-server.c: returns an error number, or 0. */
int start_name_server(void);

/* name-sockets.c: returns an error number, or 0. */
enum { UDP_SOCKET, TCP_SOCKET, RAW_SOCKET, NAME_SOCKETS };
int open_name_sockets(int sockets[NAME_SOCKETS]);

/* name-answers.c */
/* Guests begin their rotation at different replicas, because many ask only once. */
extern unsigned first_turn;
/* Both return the bytes of the response, which needs room for at least 512. */
/* Returns 0 for a query that another server must answer. Overwrites the table. */
size_t answer_query(char *table, const uint8_t *query, size_t bytes, uint8_t *response, size_t room);
size_t answer_failure(const uint8_t *query, size_t bytes, uint8_t *response);

#endif
