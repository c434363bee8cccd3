/*
 * A Node-API addon that makes glibc's allocator return free memory to the host. Only the main
 * thread loads it. With another C library, which lacks these functions, it exports nothing.
 */
#include "../node-api.h"

__attribute__((weak)) int mallopt(int parameter, int value);
__attribute__((weak)) int malloc_trim(size_t kept_bytes);

enum { M_TRIM_THRESHOLD = -1, M_MMAP_THRESHOLD = -3 };

/* Takes the size from which a block gets its own mapping, and the free bytes that an arena may keep at its end. */
static handle set_thresholds(handle env, handle info) {
  static const int PARAMETERS[] = {M_MMAP_THRESHOLD, M_TRIM_THRESHOLD};
  handle values[2];
  size_t count = 2;
  int64_t bytes;
  if (napi_get_cb_info(env, info, &count, values, 0, 0)) return 0;
  for (int i = 0; i < 2; i++) {
    if (!napi_get_value_int64(env, values[i], &bytes)) mallopt(PARAMETERS[i], bytes);
  }
  return 0;
}

static handle running_trim;

static void run_trim(handle env, void *data) {
  (void)env, (void)data;
  malloc_trim(0);
}

static void end_trim(handle env, int status, void *data) {
  (void)status, (void)data;
  napi_delete_async_work(env, running_trim);
  running_trim = 0;
}

/* Returns the free pages between used blocks. That can take long, so it runs in the pool of Node.js. */
static handle start_trim(handle env, handle info) {
  (void)info;
  handle name;
  if (running_trim || napi_create_string_utf8(env, "trim", 4, &name)) return 0;
  if (napi_create_async_work(env, 0, name, run_trim, end_trim, 0, &running_trim)) return 0;
  if (napi_queue_async_work(env, running_trim)) end_trim(env, 0, 0);
  return 0;
}

static void export(handle env, handle exports, const char *name, handle (*body)(handle, handle)) {
  handle function;
  if (!napi_create_function(env, 0, 0, body, 0, &function)) napi_set_named_property(env, exports, name, function);
}

handle napi_register_module_v1(handle env, handle exports) {
  if (mallopt) export(env, exports, "setThresholds", set_thresholds);
  if (malloc_trim) export(env, exports, "startTrim", start_trim);
  return exports;
}
