/* Gives up everything but reading, writing and accepting, because the guest chooses the packets. */
#include "netfilter.h"
#include <errno.h>
#include <sys/prctl.h>
#include <sys/syscall.h>

/* From linux/seccomp.h, linux/filter.h and linux/audit.h, which musl does not bring. */
struct step { uint16_t code; uint8_t yes, no; uint32_t value; };
struct steps { uint16_t count; const struct step *first; };
enum { LOAD = 0x20, IS_EQUAL = 0x15, ANSWER = 0x06, NUMBER_AT = 0, MACHINE_AT = 4 };
enum { FILTERED = 2 };
#define X86_64 0xc000003eu
#define ALLOWED 0x7fff0000u
#define ENDED 0x80000000u
#define MAY(call) {IS_EQUAL, 0, 1, SYS_##call}, {ANSWER, 0, 0, ALLOWED}

void confine(void) {
  static const struct step steps[] = {
    {LOAD, 0, 0, MACHINE_AT}, {IS_EQUAL, 1, 0, X86_64}, {ANSWER, 0, 0, ENDED},
    {LOAD, 0, 0, NUMBER_AT},
    MAY(read), MAY(write), MAY(poll), MAY(close), MAY(accept4),
    MAY(clock_gettime), MAY(getrandom), MAY(restart_syscall), MAY(rt_sigreturn), MAY(exit_group),
    {ANSWER, 0, 0, ENDED},
  };
  const struct steps all = {sizeof steps / sizeof *steps, steps};
  prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0);
  /* A kernel without this still runs the filter. */
  prctl(PR_SET_SECCOMP, FILTERED, &all);
}
