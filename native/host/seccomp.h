/* From linux/seccomp.h, linux/filter.h and linux/audit.h, which musl does not bring. */
#include "architecture.h"
#include <errno.h>
#include <stdint.h>
#include <sys/prctl.h>

struct step { uint16_t code; uint8_t yes, no; uint32_t value; };
struct steps { uint16_t count; const struct step *first; };
enum { LOAD = 0x20, AND = 0x54, IS_EQUAL = 0x15, IS_AT_LEAST = 0x35, RETURN = 0x06 };
enum { NUMBER_AT = 0, MACHINE_AT = 4, ARGUMENTS_AT = 16, FILTERED = 2 };
enum { SET_FILTER = 1, NEW_LISTENER = 8 };
#define NOTIFY 0x7fc00000u
#define ALLOW 0x7fff0000u
#define KILL 0x80000000u
#define REFUSE(error) (0x00050000u | (error))

/* A kernel that has filters tries to read the null pointer. Otherwise errno has the reason. */
static inline int has_seccomp(void) {
  return prctl(PR_SET_SECCOMP, FILTERED, (void *)0) < 0 && errno == EFAULT;
}
