/*
 * Gives up files, processes and the host's Unix sockets, because the guest chooses the packets.
 * The filter keeps TCP, UDP and ping sockets, which are its job.
 */
#define _GNU_SOURCE
#include "netfilter.h"
#include "../seccomp.h"
#include <sys/mman.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

#define MAY(value) {IS_EQUAL, 0, 1, value}, {RETURN, 0, 0, ALLOW}
#define ARGUMENT(index) {LOAD, 0, 0, ARGUMENTS_AT + 8 * index}
#define EITHER(one, other) {IS_EQUAL, 2, 0, one}, {IS_EQUAL, 1, 0, other}, {RETURN, 0, 0, KILL}
#define MAY_WITHOUT_CODE(call) \
  {IS_EQUAL, 0, 5, call}, ARGUMENT(2), {AND, 0, 0, PROT_EXEC}, MAY(0), {RETURN, 0, 0, KILL}

/* With root's capabilities, the options of a socket would change the host's firewall. */
static int drop_capabilities(void) {
  /* From linux/capability.h, which musl does not bring. */
  uint32_t header[2] = {0x20080522}, had[6], none[6] = {0};
  if (syscall(SYS_capget, header, had)) return -1;
  return memcmp(had, none, sizeof had) ? syscall(SYS_capset, header, none) : 0;
}

void confine(void) {
  static const struct step steps[] = {
    {LOAD, 0, 0, MACHINE_AT}, {IS_EQUAL, 1, 0, AUDIT_MACHINE}, {RETURN, 0, 0, KILL},
    {LOAD, 0, 0, NUMBER_AT},
    MAY(SYS_read), MAY(SYS_write), MAY(POLL_CALL), MAY(SYS_close), MAY(SYS_accept4),
    MAY(SYS_sendto), MAY(SYS_recvfrom), MAY(SYS_sendmsg), MAY(SYS_recvmsg),
    MAY(SYS_epoll_pwait), MAY(SYS_epoll_ctl),
    MAY(SYS_connect), MAY(SYS_bind), MAY(SYS_listen), MAY(SYS_shutdown), MAY(SYS_setsockopt),
    MAY(SYS_clock_gettime), MAY(SYS_getrandom), MAY(SYS_restart_syscall), MAY(SYS_rt_sigreturn),
    MAY(SYS_exit_group),
    /* For malloc. */
    MAY(SYS_brk), MAY(SYS_munmap), MAY(SYS_madvise), MAY_WITHOUT_CODE(SYS_mmap), MAY_WITHOUT_CODE(SYS_mprotect),
    /* A pair of stream sockets stays connected to itself. */
    {IS_EQUAL, 0, 7, SYS_socketpair},
    ARGUMENT(0), {IS_EQUAL, 1, 0, AF_UNIX}, {RETURN, 0, 0, KILL},
    ARGUMENT(1), MAY(SOCK_STREAM | SOCK_NONBLOCK), {RETURN, 0, 0, KILL},
    {IS_EQUAL, 1, 0, SYS_socket}, {RETURN, 0, 0, KILL},
    ARGUMENT(0), EITHER(AF_INET, AF_INET6),
    ARGUMENT(1), {AND, 0, 0, ~(uint32_t)SOCK_NONBLOCK}, EITHER(SOCK_STREAM, SOCK_DGRAM),
    ARGUMENT(2), MAY(TCP), MAY(UDP), MAY(ICMP), MAY(ICMPV6),
    {RETURN, 0, 0, KILL},
  };
  const struct steps all = {sizeof steps / sizeof *steps, steps};
  /* No packet is parsed without confinement: after a failure, the guest has no network. */
  if (drop_capabilities() || prctl(PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0) || prctl(PR_SET_SECCOMP, FILTERED, &all)) _exit(3);
}
