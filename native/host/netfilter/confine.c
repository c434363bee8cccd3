/* Gives up everything but reading, writing and accepting, because the guest chooses the packets. */
#include "netfilter.h"
#include "../seccomp.h"
#include <sys/syscall.h>
#include <unistd.h>

#define MAY(call) {IS_EQUAL, 0, 1, SYS_##call}, {RETURN, 0, 0, ALLOW}

void confine(void) {
  static const struct step steps[] = {
    {LOAD, 0, 0, MACHINE_AT}, {IS_EQUAL, 1, 0, X86_64}, {RETURN, 0, 0, KILL},
    {LOAD, 0, 0, NUMBER_AT},
    MAY(read), MAY(write), MAY(poll), MAY(close), MAY(accept4),
    MAY(clock_gettime), MAY(getrandom), MAY(restart_syscall), MAY(rt_sigreturn), MAY(exit_group),
    {RETURN, 0, 0, KILL},
  };
  const struct steps all = {sizeof steps / sizeof *steps, steps};
  /* No packet is parsed without confinement: after a failure, the guest has no network. */
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, FILTERED, &all)) _exit(3);
}
