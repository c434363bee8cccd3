/*
 * Refuses the system calls with which a process reaches others of its user, and which Landlock
 * covers on no kernel or only on new ones. QEMU adds a filter of its own (`-sandbox`).
 */
#include "launcher.h"
#include "../seccomp.h"
#include <errno.h>
#include <fcntl.h>
#include <netinet/in.h>
#include <sched.h>
#include <sys/ioctl.h>
#include <sys/prctl.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

/* The first call of Linux 5.1. From here on only named calls pass, which also excludes x32. */
enum { FIRST_NEW_CALL = 424, CLOSE_RANGE = 436, FACCESSAT2 = 439, EPOLL_PWAIT2 = 441 };
enum { SOCKET_TYPE = 0xf, IOCTL_GROUP = 0xff00, KVM_GROUP = 0xae00, FILE_GROUP = 0x5400 };

static const uint16_t refused[] = {
  /* Other processes. */
  SYS_ptrace, SYS_process_vm_readv, SYS_process_vm_writev, SYS_kcmp,
  SYS_setpriority, SYS_ioprio_set, SYS_sched_setaffinity, SYS_sched_setparam,
  SYS_sched_setscheduler, SYS_sched_setattr, SYS_migrate_pages, SYS_move_pages,
  /* Names and attributes of files. */
  SYS_fchmod, SYS_fchmodat, SYS_fchown, SYS_fchownat, SYS_utimensat, SYS_setxattr, SYS_lsetxattr,
  SYS_fsetxattr, SYS_removexattr, SYS_lremovexattr, SYS_fremovexattr, SYS_truncate, SYS_mknodat,
  SYS_linkat, SYS_symlinkat, SYS_renameat, SYS_renameat2, SYS_mkdirat, SYS_open_by_handle_at,
  SYS_inotify_init1, SYS_fanotify_init,
  /* What the processes of a user share. */
  SYS_keyctl, SYS_add_key, SYS_request_key, SYS_shmget, SYS_shmat, SYS_shmctl, SYS_semget,
  SYS_semop, SYS_semtimedop, SYS_semctl, SYS_msgget, SYS_msgsnd, SYS_msgrcv, SYS_msgctl,
  SYS_mq_open, SYS_mq_unlink,
  /* Parts of the kernel that QEMU does not need. */
  SYS_unshare, SYS_setns, SYS_mount, SYS_umount2, SYS_pivot_root, SYS_chroot, SYS_bpf,
  SYS_perf_event_open, SYS_userfaultfd, SYS_syslog,
  WITH_LEGACY_CALLS(SYS_fork, SYS_vfork, SYS_chmod, SYS_chown, SYS_lchown, SYS_utime, SYS_utimes,
                    SYS_futimesat, SYS_mknod, SYS_link, SYS_symlink, SYS_rename, SYS_mkdir,
                    SYS_rmdir, SYS_inotify_init)
};

static struct step steps[512];
static int count;

static void add(uint16_t code, uint8_t yes, uint8_t no, uint32_t value) {
  steps[count++] = (struct step){code, yes, no, value};
}

static void return_if(uint32_t value, uint32_t result) {
  add(IS_EQUAL, 0, 1, value);
  add(RETURN, 0, 0, result);
}

static void return_unless(uint32_t value, uint32_t result) {
  add(IS_EQUAL, 1, 0, value);
  add(RETURN, 0, 0, result);
}

/* Loads bits of an argument's lower half, which is all that the kernel uses of these arguments. */
static void load(int argument, uint32_t mask) {
  add(LOAD, 0, 0, ARGUMENTS_AT + 8 * argument);
  add(AND, 0, 0, mask);
}

/* The steps between `begin` and `end` apply to one call only. */
static int begin(uint32_t call) {
  add(IS_EQUAL, 0, 0, call);
  return count;
}

static void end(int begun, uint32_t result) {
  add(RETURN, 0, 0, result);
  steps[begun - 1].no = count - begun;
}

static void allow_only(uint32_t call, int argument, uint32_t mask, uint32_t value) {
  int begun = begin(call);
  load(argument, mask);
  return_if(value, ALLOW);
  end(begun, REFUSE(EPERM));
}

/* Before Linux 6.2, Landlock lets a process truncate a file that it may only read. */
static void refuse_truncation(uint32_t call, int flags) {
  int begun = begin(call);
  load(flags, O_TRUNC | O_WRONLY | O_RDWR);
  return_if(O_TRUNC, REFUSE(EACCES));
  return_if(O_TRUNC | O_WRONLY | O_RDWR, REFUSE(EACCES));
  end(begun, ALLOW);
}

/*
 * Without Unix sockets there is no way to the daemon's admin socket, the sockets of other VMs, or
 * the host's services. A pair of stream sockets stays connected to itself.
 */
static void restrict_sockets(int is_offline) {
  int begun = begin(SYS_socket);
  if (is_offline) {
    load(1, SOCKET_TYPE);
    return_unless(SOCK_STREAM, REFUSE(EPERM));
    load(2, ~0u);
    add(IS_EQUAL, 2, 0, 0);
    return_unless(IPPROTO_TCP, REFUSE(EPERM));
  }
  load(0, ~0u);
  return_if(AF_INET, ALLOW);
  return_if(AF_INET6, ALLOW);
  end(begun, REFUSE(EPERM));
  allow_only(SYS_socketpair, 1, SOCKET_TYPE, SOCK_STREAM);
  if (!is_offline) return;
  return_if(SYS_connect, REFUSE(EPERM));
  /* With this flag, sending connects. */
  allow_only(SYS_sendto, 3, MSG_FASTOPEN, 0);
  allow_only(SYS_sendmsg, 2, MSG_FASTOPEN, 0);
  allow_only(SYS_sendmmsg, 3, MSG_FASTOPEN, 0);
}

static void restrict_signals(int are_scoped) {
  static const uint16_t calls[] = {SYS_kill, SYS_tgkill, SYS_rt_sigqueueinfo, SYS_rt_tgsigqueueinfo};
  for (size_t at = 0; at < sizeof calls / sizeof *calls; at++)
    allow_only(calls[at], 0, ~0u, getpid());
  /* Names a thread of any process. Only musl uses it. */
  if (!are_scoped) return_if(SYS_tkill, REFUSE(EPERM));
  /* The owner of a descriptor gets signals, and a lease blocks others who open the file. */
  int begun = begin(SYS_fcntl);
  load(1, ~0u);
  return_if(F_SETOWN, REFUSE(EPERM));
  return_if(F_SETOWN_EX, REFUSE(EPERM));
  return_if(F_SETLEASE, REFUSE(EPERM));
  end(begun, ALLOW);
}

/* Others set the owners of sockets, or attributes of files that are only open for reading. */
static void restrict_ioctls(void) {
  int begun = begin(SYS_ioctl);
  load(1, ~0u);
  return_if(SIOCATMARK, ALLOW);
  add(AND, 0, 0, IOCTL_GROUP);
  return_if(KVM_GROUP, ALLOW);
  return_if(FILE_GROUP, ALLOW);
  end(begun, REFUSE(ENOTTY));
}

void restrict_calls(int is_offline, int are_signals_scoped) {
  add(LOAD, 0, 0, MACHINE_AT);
  return_unless(AUDIT_MACHINE, KILL);
  add(LOAD, 0, 0, NUMBER_AT);
  restrict_ioctls();
  restrict_sockets(is_offline);
  restrict_signals(are_signals_scoped);
  WITH_LEGACY_CALLS(refuse_truncation(SYS_open, 1));
  refuse_truncation(SYS_openat, 2);
  allow_only(SYS_clone, 0, CLONE_THREAD, CLONE_THREAD);
  allow_only(SYS_prlimit64, 0, ~0u, 0);
  /* QEMU removes its sockets when it exits, and would log any other error. */
  WITH_LEGACY_CALLS(return_if(SYS_unlink, REFUSE(ENOENT)));
  return_if(SYS_unlinkat, REFUSE(ENOENT));
  for (size_t at = 0; at < sizeof refused / sizeof *refused; at++)
    return_if(refused[at], REFUSE(EPERM));
  return_if(CLOSE_RANGE, ALLOW);
  return_if(FACCESSAT2, ALLOW);
  return_if(EPOLL_PWAIT2, ALLOW);
  /* Libraries fall back to older calls. io_uring is among these, and would evade this filter. */
  add(IS_AT_LEAST, 0, 1, FIRST_NEW_CALL);
  add(RETURN, 0, 0, REFUSE(ENOSYS));
  add(RETURN, 0, 0, ALLOW);
  const struct steps all = {count, steps};
  if (prctl(PR_SET_SECCOMP, FILTERED, &all)) fail("seccomp");
}
