/*
 * Lets the user-mode network send large packets, for which QEMU has no option. Most of a packet's
 * cost does not depend on its size. TCP negotiates the size, so guests with an MTU of 1500 work as
 * well, and so does a QEMU that has libslirp built in and never calls this function.
 */
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stddef.h>

/* As in guest-init.ts. */
enum { MTU = 32040 };

/* The beginning of libslirp's SlirpConfig, to which later versions only append. */
struct config {
  unsigned version;
  char addresses[60];
  const char *names[4];
  char servers[24];
  const void *domains[2];
  size_t mtu, mru;
};

void *slirp_new(struct config *config, const void *callbacks, void *opaque) {
  void *(*real)(struct config *, const void *, void *) = dlsym(RTLD_NEXT, "slirp_new");
  if (!config->mtu && !config->mru) config->mtu = config->mru = MTU;
  return real(config, callbacks, opaque);
}
