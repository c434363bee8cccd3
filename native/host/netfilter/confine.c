/* Gives up everything but reading, writing and accepting, because the guest chooses the packets. */
#include "netfilter.h"
#include "../seccomp.h"
#include <sys/syscall.h>
#include <unistd.h>

#define MAY(call) {IS_EQUAL, 0, 1, call}, {RETURN, 0, 0, ALLOW}

void confine(void) {
  static const struct step steps[] = {
    {LOAD, 0, 0, MACHINE_AT}, {IS_EQUAL, 1, 0, AUDIT_MACHINE}, {RETURN, 0, 0, KILL},
    {LOAD, 0, 0, NUMBER_AT},
    MAY(SYS_read), MAY(SYS_write), MAY(POLL_CALL), MAY(SYS_close), MAY(SYS_accept4),
    MAY(SYS_clock_gettime), MAY(SYS_getrandom), MAY(SYS_restart_syscall), MAY(SYS_rt_sigreturn),
    MAY(SYS_exit_group),
    {RETURN, 0, 0, KILL},
  };
  const struct steps all = {sizeof steps / sizeof *steps, steps};
  /* No packet is parsed without confinement: after a failure, the guest has no network. */
  if (prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, FILTERED, &all)) _exit(3);
}
