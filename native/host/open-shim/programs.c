/*
 * Keeps QEMU from running another program. The launcher's filter must allow execve, by which QEMU
 * starts. QEMU's own `-sandbox` would refuse that call too, but kills the process for other calls.
 */
#include "../seccomp.h"
#include <stdio.h>
#include <unistd.h>

/* Every QEMU has GLib. A wrapper, which has yet to run QEMU, does not. */
__attribute__((weak)) void g_main_context_default(void);

__attribute__((constructor)) static void refuse_programs(void) {
  /* The launcher's filter refuses the calls of other architectures. */
  static const struct step steps[] = {
    {LOAD, 0, 0, NUMBER_AT}, {IS_EQUAL, 0, 1, SYS_execve}, {RETURN, 0, 0, REFUSE(EPERM)},
    {RETURN, 0, 0, ALLOW},
  };
  const struct steps all = {sizeof steps / sizeof *steps, steps};
  if (!g_main_context_default) return;
  if (prctl(PR_SET_NO_NEW_PRIVS, 1L, 0L, 0L, 0L) || prctl(PR_SET_SECCOMP, (long)FILTERED, &all))
    perror("seccomp"), _exit(2);
}
