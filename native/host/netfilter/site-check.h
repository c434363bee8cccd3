/* Reads what a guest sends on a connection that only a domain allows, and finds the sites that it names. */
#ifndef SITE_CHECK_H
#define SITE_CHECK_H

#include <stddef.h>
#include <stdint.h>

/* The check decides before this many bytes wait. */
enum { MAX_UNCHECKED_BYTES = 65536, SITE_REFUSED = -1 };

struct site_check;
/*
 * Returns whether the rules allow the site, and reports a refusal. The name is in lower case, without
 * a port or a final dot. The empty name, for a connection that hides its site, is always refused.
 */
typedef int site_judge(void *context, const char *name);

/* Returns 0 without memory. The caller frees the result with `free`. */
struct site_check *open_site_check(uint16_t port, site_judge *, void *context);
/*
 * Returns how many of the first bytes may go to the server, or SITE_REFUSED. The next call gets the
 * remaining bytes again, followed by new bytes, or by none after `follow_server`.
 */
long check_guest_bytes(struct site_check *, const uint8_t *data, size_t bytes);
/* Gets each byte of the server once, in order. */
void follow_server(struct site_check *, const uint8_t *data, size_t bytes);
/* Whether the remaining bytes wait for the server, and not for more bytes of the guest. */
int waits_for_server(const struct site_check *);
/* Asks the judge again about the connection's site, after a change of the rules. */
int is_site_still_allowed(const struct site_check *);
/* What the guest gets after a refusal, before the connection ends. With 0 bytes it gets a reset. */
const uint8_t *describe_site_refusal(const struct site_check *, size_t *bytes);

#endif
