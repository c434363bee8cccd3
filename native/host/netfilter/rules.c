/*
 * The rules, as lines of text that the daemon writes (../../network/filter-rules.ts). There are two
 * sets, the node's and the guest's, which are replaced separately. A set consists of groups. The
 * first rule of a group that matches decides for the group, and a packet must pass every group.
 *
 *   rules node|guest            begins a set
 *   net ADDRESS BITS PORT V     a network; PORT 0 for all ports; V is the verdict
 *   domain NAME PORT            allows the addresses of a name
 *   otherwise V DNS [NAMES]     ends a group: the verdicts for other addresses, for all queries, and
 *                               for queries of other names than the group's domains
 *   redirect PORT               what passes to this TCP port goes to the proxy; 0 for all ports
 *   redirect PORT guarded       the same, but only if the guest's set has redirects
 *   end                         the set replaces the previous one
 */
#include "netfilter.h"
#include <stdio.h>
#include <string.h>
#include <strings.h>

enum { NET, DOMAIN, OTHERWISE };
enum { NODE_SET, GUEST_SET, SETS };
enum { MAX_REDIRECTS = 64 };

struct rule { int kind, verdict, name_verdict; uint16_t port, domain; struct net net; };

struct set {
  int count, domains, redirects, question_verdict;
  struct { uint16_t port; int is_guarded; } redirect[MAX_REDIRECTS];
  struct rule rule[MAX_RULES];
  char domain[MAX_DOMAINS][NAME_BYTES];
};

static struct set storage[SETS + 1];
static struct set *sets[SETS] = {&storage[0], &storage[1]}, *next = &storage[SETS];
static int is_given[SETS];
/* The set that is being read, or -1. */
static int reading = -1;

static int read_net(const char *text, struct rule *to) {
  char hex[33];
  if (sscanf(text, "%32s %d %hu %d", hex, &to->net.bits, &to->port, &to->verdict) != 4) return 0;
  return read_address(hex, to->net.address) && to->net.bits >= 0 && to->net.bits <= 128;
}

static int read_rule(const char *verb, const char *value, struct rule *to) {
  *to = (struct rule){.kind = NET};
  if (!strcmp(verb, "net")) return read_net(value, to);
  if (!strcmp(verb, "domain")) {
    if (next->domains == MAX_DOMAINS) return 0;
    to->kind = DOMAIN, to->domain = next->domains++;
    return sscanf(value, "%255s %hu", next->domain[to->domain], &to->port) == 2;
  }
  int question;
  if (strcmp(verb, "otherwise") || sscanf(value, "%d %d %d", &to->verdict, &question, &to->name_verdict) < 2)
    return 0;
  to->kind = OTHERWISE;
  if (next->question_verdict == PASS) next->question_verdict = question;
  return 1;
}

int take_rule(const char *verb, const char *value) {
  if (!strcmp(verb, "rules")) {
    reading = !strcmp(value, "node") ? NODE_SET : !strcmp(value, "guest") ? GUEST_SET : -1;
    next->count = next->domains = next->redirects = 0, next->question_verdict = PASS;
    return reading >= 0;
  }
  if (reading < 0) return 0;
  if (!strcmp(verb, "redirect")) {
    if (next->redirects == MAX_REDIRECTS) return 0;
    next->redirect[next->redirects].is_guarded = !!strstr(value, " guarded");
    return sscanf(value, "%hu", &next->redirect[next->redirects++].port) == 1;
  }
  if (!strcmp(verb, "end")) {
    if (next->count && next->rule[next->count - 1].kind != OTHERWISE) return 0;
    struct set *previous = sets[reading];
    sets[reading] = next, is_given[reading] = 1;
    next = previous, reading = -1;
    return 1;
  }
  return next->count < MAX_RULES && read_rule(verb, value, &next->rule[next->count++]);
}

static int is_in(const struct net *net, const uint8_t *address) {
  /* ::/0 means IPv6 only, although its numbers include the way in which IPv4 is written here. */
  if (is_v4(address) != (net->bits >= 96 && is_v4(net->address))) return 0;
  int bytes = net->bits / 8, rest = net->bits % 8;
  if (memcmp(address, net->address, bytes)) return 0;
  return !rest || !((address[bytes] ^ net->address[bytes]) >> (8 - rest));
}

static int is_of_domain(const char *name, const char *domain) {
  if (strncmp(domain, "*.", 2)) return !strcasecmp(name, domain);
  size_t whole = strlen(name), end = strlen(domain + 1);
  return whole > end && !strcasecmp(name + whole - end, domain + 1);
}

static int allows_all(const struct rule *rule) {
  return rule->verdict == PASS && rule->net.bits == 96 && is_v4(rule->net.address);
}

/* `address` is 0 if it is unknown. */
struct destination { const uint8_t *address; uint16_t port; const char *const *names; int name_count; };

static int matches(const struct set *set, const struct rule *rule, const struct destination *to) {
  if (rule->port && rule->port != to->port) return 0;
  if (rule->kind == NET) return to->address ? is_in(&rule->net, to->address) : allows_all(rule);
  if (rule->kind == OTHERWISE) return 1;
  for (int at = 0; at < to->name_count; at++)
    if (is_of_domain(to->names[at], set->domain[rule->domain])) return 1;
  return 0;
}

static int judge_by(const struct set *set, const struct destination *to) {
  for (const struct rule *rule = set->rule; rule < set->rule + set->count; rule++) {
    if (!matches(set, rule, to)) continue;
    if (rule->verdict != PASS) return rule->verdict;
    while (rule->kind != OTHERWISE) rule++;
  }
  return PASS;
}

int judge_address(const uint8_t *address, uint16_t port, const char *const *names, int name_count) {
  struct destination to = {address, port, names, name_count};
  int verdict = PASS;
  for (int at = 0; at < SETS && verdict == PASS; at++)
    verdict = is_given[at] ? judge_by(sets[at], &to) : NO_RULES;
  return verdict;
}

int judge_unresolved(const char *name, uint16_t port) {
  return judge_by(sets[GUEST_SET], &(struct destination){0, port, &name, *name != 0});
}

int judge_question(void) {
  int verdict = PASS;
  for (int at = 0; at < SETS && verdict == PASS; at++)
    verdict = is_given[at] ? sets[at]->question_verdict : NO_RULES;
  return verdict;
}

int judge_name(const char *name) {
  int verdict = judge_question(), is_listed = 0;
  for (int at = 0; at < SETS; at++) {
    const struct set *set = sets[at];
    for (const struct rule *rule = set->rule; verdict == PASS && rule < set->rule + set->count; rule++) {
      if (rule->kind == DOMAIN && is_of_domain(name, set->domain[rule->domain])) is_listed = 1;
      if (rule->kind == OTHERWISE) verdict = is_listed ? PASS : rule->name_verdict, is_listed = 0;
    }
  }
  return verdict;
}

int is_wanted(const char *name) {
  for (int at = 0; at < SETS; at++)
    for (int domain = 0; domain < sets[at]->domains; domain++)
      if (is_of_domain(name, sets[at]->domain[domain])) return 1;
  return 0;
}

int has_own_redirects(void) { return sets[GUEST_SET]->redirects > 0; }

static int lists_redirect(const struct set *set, uint16_t port) {
  for (int at = 0; at < set->redirects; at++)
    if (set->redirect[at].port == port && (!set->redirect[at].is_guarded || has_own_redirects()))
      return 1;
  return 0;
}

int has_node_proxy(void) { return lists_redirect(sets[NODE_SET], 0); }
int has_redirects(void) { return has_node_proxy() || has_own_redirects(); }

int redirects_port(uint16_t port) {
  return lists_redirect(sets[NODE_SET], port) || lists_redirect(sets[GUEST_SET], port);
}
