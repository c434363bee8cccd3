/*
 * A Node-API addon with the system calls that Node.js lacks: those on files for the client that
 * serves a host folder, `socket` for netlink, and `ioctl` for page maps. It names no C library, so it
 * fits that of every host.
 */
#define _GNU_SOURCE
#include <errno.h>
#include <stdbool.h>
#include <stdint.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "../node-api.h"

/* `addressOf` returns the address of a buffer, for a structure that points to it. */
enum { MAX_ARGUMENTS = 6, ADDRESS_OF = -1 };

#define CALL(name) {#name, SYS_##name}
static const struct { const char *name; long number; } CALLS[] = {
  CALL(fallocate), CALL(fcntl), CALL(linkat), CALL(mknodat), CALL(renameat2), CALL(utimensat),
  CALL(getxattr), CALL(lgetxattr), CALL(setxattr), CALL(removexattr), CALL(socket), CALL(ioctl),
  {"addressOf", ADDRESS_OF},
};

/* Takes numbers, bigints and buffers. Returns the call's result, or the negated error number. */
static handle call(handle env, handle info) {
  handle values[MAX_ARGUMENTS], result = 0;
  size_t count = MAX_ARGUMENTS;
  int64_t words[MAX_ARGUMENTS] = {0};
  void *number, *bytes;
  bool is_exact;
  if (napi_get_cb_info(env, info, &count, values, 0, &number)) return 0;
  for (size_t i = 0; i < count && i < MAX_ARGUMENTS; i++) {
    if (!napi_get_typedarray_info(env, values[i], 0, 0, &bytes, 0, 0)) words[i] = (intptr_t)bytes;
    else if (napi_get_value_int64(env, values[i], words + i)) {
      napi_get_value_bigint_int64(env, values[i], words + i, &is_exact);
    }
  }
  long returned = (long)number == ADDRESS_OF ? words[0] :
    syscall((long)number, words[0], words[1], words[2], words[3], words[4], words[5]);
  napi_create_int64(env, returned < 0 ? -errno : returned, &result);
  return result;
}

handle napi_register_module_v1(handle env, handle exports) {
  for (size_t i = 0; i < sizeof CALLS / sizeof *CALLS; i++) {
    handle function;
    if (napi_create_function(env, 0, 0, call, (void *)CALLS[i].number, &function)) return 0;
    napi_set_named_property(env, exports, CALLS[i].name, function);
  }
  return exports;
}
