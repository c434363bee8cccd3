/*
 * The list of system calls that QEMU may make. No call kills the process. A call that is not listed
 * fails with ENOSYS, at which libraries fall back to older calls, and the spawner logs its name.
 * The list also has what the dynamic loader, other C libraries and a shell's `exec` need.
 */
#include "launcher.h"
#include "../seccomp.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

static struct step steps[768];
static int count;
/* The result for all that is not listed. */
static uint32_t unlisted;

static void add(uint16_t code, uint8_t yes, uint8_t no, uint32_t value) {
  if (count == sizeof steps / sizeof *steps) errno = E2BIG, fail("seccomp");
  steps[count++] = (struct step){code, yes, no, value};
}

static void return_for(uint32_t result, const uint32_t *values, int length) {
  for (int left = length - 1; left >= 0; left--) add(IS_EQUAL, left, !left, *values++);
  add(RETURN, 0, 0, result);
}

/* Returns the result if the loaded word is one of at most 256 values. */
#define RETURN_FOR(result, ...) \
  return_for(result, (uint32_t[]){__VA_ARGS__}, sizeof(uint32_t[]){__VA_ARGS__} / sizeof(uint32_t))

static void require(uint32_t value) {
  add(IS_EQUAL, 1, 0, value);
  add(RETURN, 0, 0, unlisted);
}

/* Loads bits of an argument's lower half, which is all that the kernel uses of these arguments. */
static void load(int argument, uint32_t mask) {
  add(LOAD, 0, 0, ARGUMENTS_AT + 8 * argument);
  if (~mask) add(AND, 0, 0, mask);
}

static void require_null(int argument) {
  for (int half = 0; half < 2; half++) add(LOAD, 0, 0, ARGUMENTS_AT + 8 * argument + 4 * half), require(0);
}

/* The steps up to `end` apply only if the loaded word has the value, and begin with the argument. */
static int begin(uint32_t value, int argument, uint32_t mask) {
  add(IS_EQUAL, 0, 0, value);
  int begun = count;
  load(argument, mask);
  return begun;
}

static void end(int begun, uint32_t result) {
  add(RETURN, 0, 0, result);
  steps[begun - 1].no = count - begun;
}

static void allow_only(uint32_t call, int argument, uint32_t mask, uint32_t value) {
  int begun = begin(call, argument, mask);
  require(value);
  end(begun, ALLOW);
}

static void allow_ioctls(void) {
  enum { GROUP = 0xff00, KVM = 0xae00, TERMINAL = 0x5400, BLOCK_DEVICE = 0x1200, XFS = 0x5800 };
  int begun = begin(SYS_ioctl, 1, ~0u);
  RETURN_FOR(ALLOW, FIONBIO, FIONREAD, FIOCLEX, SIOCATMARK);
  add(AND, 0, 0, GROUP);
  /* Each version of QEMU uses further requests of KVM. */
  RETURN_FOR(ALLOW, KVM);
  /* Programs try these requests to find out what kind of file they have. */
  RETURN_FOR(REFUSE(ENOTTY), TERMINAL, BLOCK_DEVICE, XFS);
  end(begun, unlisted);
}

static void allow_threads(void) {
  /* From linux/futex.h. The operations with priority inheritance are left out. */
  enum { WAIT, WAKE, REQUEUE = 3, CMP_REQUEUE, WAKE_OP, WAIT_BITSET = 9, WAKE_BITSET, OPTIONS = 0x180 };
  int begun = begin(SYS_futex, 1, ~OPTIONS);
  RETURN_FOR(ALLOW, WAIT, WAKE, REQUEUE, CMP_REQUEUE, WAKE_OP, WAIT_BITSET, WAKE_BITSET);
  end(begun, unlisted);
  const uint32_t optional = CLONE_SYSVSEM | CLONE_SETTLS | CLONE_PARENT_SETTID | CLONE_CHILD_SETTID |
                            CLONE_CHILD_CLEARTID | CLONE_DETACHED;
  allow_only(SYS_clone, 0, ~optional, CLONE_THREAD | CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND);
  RETURN_FOR(ALLOW, SYS_set_tid_address, SYS_set_robust_list, SYS_rseq, SYS_membarrier, SYS_gettid,
             SYS_sched_yield, SYS_exit, WITH_LEGACY_CALLS(SYS_arch_prctl));
}

/*
 * QEMU uses only the sockets that it inherits or gets from the network filter, and can give none of
 * them another peer. Seccomp cannot read the address of sendmsg, which is harmless only because
 * QEMU never has a datagram socket.
 */
static void allow_sockets(void) {
  /* Above all not MSG_FASTOPEN, with which sending connects. */
  const uint32_t flags = MSG_NOSIGNAL | MSG_DONTWAIT | MSG_MORE;
  allow_only(SYS_sendmsg, 2, ~flags, 0);
  int begun = begin(SYS_sendto, 3, ~flags);
  require(0);
  require_null(4);
  end(begun, ALLOW);
  RETURN_FOR(ALLOW, SYS_accept, SYS_accept4, SYS_recvfrom, SYS_recvmsg, SYS_shutdown, SYS_getsockname,
             SYS_getpeername);
}

/* Other options set routes, block the filter's `close`, or remove the mark of a sandbox's port. */
static void allow_socket_options(uint32_t call) {
  int begun = begin(call, 1, ~0u);
  int level = begin(SOL_SOCKET, 2, ~0u);
  RETURN_FOR(ALLOW, SO_ERROR, SO_TYPE, SO_ACCEPTCONN, SO_REUSEADDR, SO_OOBINLINE, SO_KEEPALIVE, SO_SNDBUF,
             SO_RCVBUF);
  RETURN_FOR(REFUSE(ENOPROTOOPT), SO_ZEROCOPY);
  end(level, unlisted);
  level = begin(IPPROTO_TCP, 2, ~0u);
  RETURN_FOR(ALLOW, TCP_NODELAY, TCP_CORK, TCP_MAXSEG);
  end(level, unlisted);
  end(begun, unlisted);
}

/* Before Linux 6.2, Landlock lets a process truncate a file that it may only read. */
static void allow_opening(uint32_t call, int flags) {
  int begun = begin(call, flags, O_TRUNC | O_WRONLY | O_RDWR);
  RETURN_FOR(REFUSE(EACCES), O_TRUNC, O_TRUNC | O_WRONLY | O_RDWR);
  end(begun, ALLOW);
}

/* No call changes the name or the attributes of a file, which Landlock covers only in part. */
static void allow_files(void) {
  /* Not F_SETOWN, which directs signals, or F_SETLEASE, which blocks others who open the file. */
  int begun = begin(SYS_fcntl, 1, ~0u);
  RETURN_FOR(ALLOW, F_GETFL, F_SETFL, F_GETFD, F_SETFD, F_DUPFD, F_DUPFD_CLOEXEC, F_GETLK, F_SETLK,
             F_OFD_GETLK, F_OFD_SETLK, F_GET_SEALS, F_ADD_SEALS);
  end(begun, unlisted);
  WITH_LEGACY_CALLS(allow_opening(SYS_open, 1));
  allow_opening(SYS_openat, 2);
  RETURN_FOR(ALLOW, SYS_read, SYS_readv, SYS_pread64, SYS_preadv, SYS_preadv2, SYS_write, SYS_writev,
             SYS_pwrite64, SYS_pwritev, SYS_pwritev2, SYS_lseek, SYS_fsync, SYS_fdatasync,
             SYS_ftruncate, SYS_fallocate, SYS_fadvise64, SYS_close, SYS_close_range, SYS_dup, SYS_dup3,
             SYS_fstat, SYS_newfstatat, SYS_statx, SYS_statfs, SYS_fstatfs, SYS_faccessat,
             SYS_faccessat2, SYS_readlinkat, SYS_getdents64, SYS_getcwd, SYS_umask,
             WITH_LEGACY_CALLS(SYS_dup2, SYS_stat, SYS_lstat, SYS_access, SYS_readlink));
}

static void allow_memory(void) {
  enum { POPULATE_READ = 22, POPULATE_WRITE, GUARD_INSTALL = 102 };
  int begun = begin(SYS_madvise, 2, ~0u);
  RETURN_FOR(ALLOW, MADV_DONTNEED, MADV_FREE, MADV_REMOVE, MADV_NORMAL, MADV_RANDOM, MADV_SEQUENTIAL,
             MADV_WILLNEED, MADV_HUGEPAGE, MADV_NOHUGEPAGE, MADV_DONTFORK, MADV_WIPEONFORK,
             MADV_DONTDUMP, MADV_DODUMP, MADV_UNMERGEABLE, POPULATE_READ, POPULATE_WRITE);
  /* As a kernel without these features. Merged pages would be a side channel between guests. */
  RETURN_FOR(REFUSE(EINVAL), MADV_MERGEABLE, GUARD_INSTALL);
  end(begun, unlisted);
  RETURN_FOR(ALLOW, SYS_brk, SYS_mmap, SYS_munmap, SYS_mremap, SYS_mprotect, SYS_msync, SYS_mlock,
             SYS_munlock, SYS_memfd_create);
}

static void allow_waiting(void) {
  RETURN_FOR(ALLOW, SYS_ppoll, SYS_pselect6, SYS_epoll_create1, SYS_epoll_ctl, SYS_epoll_pwait,
             SYS_epoll_pwait2, SYS_eventfd2, SYS_pipe2, SYS_nanosleep, SYS_clock_nanosleep,
             SYS_clock_gettime, SYS_clock_getres, SYS_gettimeofday, SYS_restart_syscall,
             WITH_LEGACY_CALLS(SYS_poll, SYS_select, SYS_epoll_wait, SYS_pipe, SYS_pause, SYS_time));
}

static void allow_signals(int are_scoped) {
  allow_only(SYS_tgkill, 0, ~0u, getpid());
  allow_only(SYS_kill, 0, ~0u, getpid());
  /* Names a thread of any process. Only musl uses it. */
  if (are_scoped) RETURN_FOR(ALLOW, SYS_tkill);
  RETURN_FOR(ALLOW, SYS_rt_sigaction, SYS_rt_sigprocmask, SYS_rt_sigreturn, SYS_rt_sigpending,
             SYS_rt_sigtimedwait, SYS_rt_sigsuspend, SYS_sigaltstack, SYS_signalfd4);
}

static void allow_own_process(void) {
  enum { NAME_MAPPING = 0x53564d41 };
  int begun = begin(SYS_prctl, 0, ~0u);
  RETURN_FOR(ALLOW, PR_SET_NAME, PR_GET_NAME, PR_SET_TIMERSLACK, PR_MCE_KILL, PR_CAPBSET_READ,
             PR_SET_NO_NEW_PRIVS, PR_GET_NO_NEW_PRIVS, PR_SET_SECCOMP, PR_GET_SECCOMP, PR_SVE_GET_VL);
  RETURN_FOR(REFUSE(EINVAL), NAME_MAPPING);
  end(begun, unlisted);
  /* The listener of a later filter would get the unlisted calls, and could let them pass. */
  begun = begin(SYS_seccomp, 1, NEW_LISTENER);
  RETURN_FOR(ALLOW, 0);
  end(begun, REFUSE(EINVAL));
  allow_only(SYS_prlimit64, 0, ~0u, 0);
  /* The launcher itself needs execve. open-shim/programs.c refuses that call once QEMU is loaded. */
  RETURN_FOR(ALLOW, SYS_execve, SYS_exit_group, SYS_getpid, SYS_getppid, SYS_getpgid, SYS_getuid,
             SYS_geteuid, SYS_getresuid, SYS_getgid, SYS_getegid, SYS_getresgid, SYS_getgroups,
             SYS_capget, SYS_getrlimit, SYS_getrusage, SYS_times, SYS_getcpu, SYS_sched_getaffinity,
             SYS_sched_getattr, SYS_sched_getparam, SYS_sched_getscheduler, SYS_sched_get_priority_min,
             SYS_sched_get_priority_max, SYS_uname, SYS_sysinfo, SYS_getrandom,
             WITH_LEGACY_CALLS(SYS_getpgrp));
}

/* Every QEMU tries these calls and works without them, so they are not logged. */
static void refuse_expected_calls(void) {
  /* Seccomp can read neither the flags of clone3 nor the operations of io_uring. */
  RETURN_FOR(REFUSE(ENOSYS), SYS_clone3, SYS_io_uring_setup, SYS_userfaultfd, SYS_mbind,
             SYS_get_mempolicy, SYS_set_mempolicy);
  /* QEMU removes its sockets when it exits, and would log any other error. */
  RETURN_FOR(REFUSE(ENOENT), SYS_unlinkat, WITH_LEGACY_CALLS(SYS_unlink));
}

static struct steps build_filter(uint32_t for_unlisted) {
  count = 0, unlisted = for_unlisted;
  add(LOAD, 0, 0, MACHINE_AT);
  require(AUDIT_MACHINE);
  add(LOAD, 0, 0, NUMBER_AT);
  /* Frequent calls with checked arguments come first. The kernel caches the other allowed calls. */
  allow_ioctls();
  allow_threads();
  allow_sockets();
  allow_files();
  allow_memory();
  allow_waiting();
  allow_signals(landlock_version() >= LANDLOCK_WITH_SCOPES);
  allow_socket_options(SYS_setsockopt);
  allow_socket_options(SYS_getsockopt);
  allow_own_process();
  refuse_expected_calls();
  add(RETURN, 0, 0, unlisted);
  return (struct steps){count, steps};
}

/*
 * Installs a filter whose unlisted calls the spawner refuses: see spawner/refusals.c. When no process
 * has the listener, the kernel returns the same error. A signal could not report the calls, because
 * it kills a thread that blocks signals, as QEMU's threads do.
 */
static int install_with_listener(int spawner) {
  struct steps filter = build_filter(NOTIFY);
  int listener = syscall(SYS_seccomp, SET_FILTER, NEW_LISTENER, &filter), pid = getpid();
  if (listener >= 0) {
    send_descriptors(spawner, (int[]){listener, STDERR_FILENO}, 2, &pid, sizeof pid);
    /* Whoever has the listener can let calls pass. */
    close(listener);
  }
  close(spawner);
  return listener >= 0;
}

void restrict_calls(int spawner) {
  /* A process can have only one listener, which a container's manager may have taken. */
  if (spawner >= 0 && install_with_listener(spawner)) return;
  struct steps filter = build_filter(REFUSE(ENOSYS));
  if (prctl(PR_SET_SECCOMP, FILTERED, &filter)) fail("seccomp");
}
