/* Node-API has a stable ABI, so the build needs no headers of Node.js. All return 0 on success. */
#pragma once
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

typedef void *handle;
int napi_get_cb_info(handle env, handle info, size_t *count, handle *values, handle *self, void **data);
int napi_get_value_int64(handle env, handle value, int64_t *number);
int napi_get_value_bigint_int64(handle env, handle value, int64_t *number, bool *is_exact);
int napi_get_typedarray_info(handle env, handle value, int *type, size_t *length, void **bytes,
                             handle *buffer, size_t *offset);
int napi_create_int64(handle env, int64_t number, handle *value);
int napi_create_function(handle env, const char *name, size_t length, handle (*)(handle, handle),
                         void *data, handle *value);
int napi_set_named_property(handle env, handle object, const char *name, handle value);
int napi_create_string_utf8(handle env, const char *text, size_t length, handle *value);
int napi_create_async_work(handle env, handle resource, handle name, void (*execute)(handle, void *),
                           void (*complete)(handle, int, void *), void *data, handle *work);
int napi_queue_async_work(handle env, handle work);
int napi_delete_async_work(handle env, handle work);
