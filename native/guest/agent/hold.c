/*
 * Keeps the guest's programs from running while the host saves it. Each processor gets a holder: a
 * process that spins there at the highest real-time priority. The holders are saved with the guest,
 * and end only when the kernel has new entropy, in the original and in each copy.
 *
 * A freezer would interrupt the programs' system calls, and cannot freeze the root cgroup.
 */
#define _GNU_SOURCE
#include "../mounts.h"
#include "cut-connections.h"
#include "descriptors.h"
#include "environment.h"
#include "helpers.h"
#include "hold.h"
#include "link.h"
#include "payload.h"
#include "protocol.h"
#include "reseed.h"
#include "timing.h"
#include <sched.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>

enum { STACK_BYTES = 32768, TOP_PRIORITY = 99, FUTEX_WAIT = 0, FUTEX_WAKE = 1 };
/* Between system calls and readings of the clock, for which an emulator takes its global lock. */
enum { SPINS = 20000 };
/* A longer step of the clock is time in which the host has not run this processor. */
enum { MAX_STEP_MS = 100 };
/* A program of the same priority may never leave its processor. */
enum { START_LIMIT_S = 3 };
#define THROTTLE "sys/kernel/sched_rt_runtime_us"
#define THREAD_LIMIT "sys/kernel/threads-max"

/* The holders share the agent's memory and descriptors. The agent only waits meanwhile. */
enum { PREPARING, STARTING, HOLDING, OVER };
static _Atomic int phase, missing;
static uint32_t request_id, limit_ms, checks_connections;

void request_hold(uint32_t id, struct reader from) {
  request_id = id;
  limit_ms = read_u32(&from);
  checks_connections = read_u32(&from);
}

void cancel_hold(void) { request_id = 0; }

static void set_phase(int next) {
  phase = next;
  syscall(SYS_futex, &phase, FUTEX_WAKE, INT_MAX);
}

static int leave_starting(int next) {
  int expected = STARTING;
  return __atomic_compare_exchange_n(&phase, &expected, next, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
}

/* Spins for a moment. Returns 0 when the hold is over, or `left_ms` is used up. */
static int spin(long *left_ms, long *last_ms) {
  for (int i = 0; i < SPINS; i++) if (phase == OVER) return 0;
  long now = now_ms(), step = now - *last_ms;
  *last_ms = now;
  return (*left_ms -= step < MAX_STEP_MS ? step : MAX_STEP_MS) > 0;
}

/* Confirms the hold, and ends it. The kernel's own threads cannot run, so a host that has gone is
 * only noticed by the time limit. */
static void lead(void) {
  /* The kernel would give ordinary programs 50 ms of each second. */
  char throttle[16];
  read_at(proc_fd, THROTTLE, throttle, sizeof throttle);
  write_at(proc_fd, THROTTLE, "-1");
  if (checks_connections) check_connections();
  send_number(DONE, request_id, 0);
  struct reader renewal = {0, 0};
  long left = limit_ms, last = now_ms();
  do link_write();
  while (!link_peek(RENEW, RENEW_ENTROPY_END, &renewal) && spin(&left, &last));
  if (!renewal.at) is_unconnected = 0;
  reseed(&renewal);
  set_phase(OVER);
  write_at(proc_fd, THROTTLE, throttle);
}

/* The last holder to get its processor leads. The others outlast its time limit. */
static int run_holder(void *unused) {
  (void)unused;
  while (phase == PREPARING) syscall(SYS_futex, &phase, FUTEX_WAIT, PREPARING, 0);
  if (!--missing && leave_starting(HOLDING)) lead();
  for (long left = 2L * limit_ms + START_LIMIT_S * 1000, last = now_ms(); spin(&left, &last);) {}
  return 0;
}

/* Since Linux 6.12, ordinary programs get their 50 ms from a server that only debugfs configures.
 * This is its longest period. Switching it off would log a warning at each save. */
static void delay_fair_server(int processor) {
  static int debug_fd = -1;
  if (debug_fd < 0) {
    int context = syscall(FSOPEN, "debugfs", CLOSE_ON_EXEC);
    if (context < 0) return;
    syscall(FSCONFIG, context, CREATE, 0, 0, 0);
    debug_fd = syscall(FSMOUNT, context, CLOSE_ON_EXEC, 0);
    close(context);
  }
  char name[48];
  snprintf(name, sizeof name, "sched/fair_server/cpu%d/period", processor);
  write_at(debug_fd, name, "4000000000");
}

/* Without the C library, whose function of this name is a stub. */
static int set_priority(int pid, int priority) {
  return syscall(SYS_sched_setscheduler, pid, priority ? SCHED_FIFO : SCHED_OTHER, &priority);
}

static int clone_holder(char *stack) {
  return clone(run_holder, stack, CLONE_VM | CLONE_FILES | SIGCHLD, 0);
}

/* Like fork. A guest whose programs have used up its processes can still be saved. */
static int start_holder(char *stack) {
  int pid = clone_holder(stack);
  if (pid >= 0 || errno != EAGAIN) return pid;
  char limit[16];
  read_at(proc_fd, THREAD_LIMIT, limit, sizeof limit);
  write_at(proc_fd, THREAD_LIMIT, "1000000000");
  pid = clone_holder(stack);
  int error = errno;
  write_at(proc_fd, THREAD_LIMIT, limit);
  errno = error;
  return pid;
}

/* The agent itself is never bound to a processor: its later children would miss processors that
 * come online afterwards. Returns an error number, or 0. */
static int start_holders(const cpu_set_t *online, char *stacks, int *pids, int *count) {
  int inner = leave_inner_pids(), error = inner < 0 ? errno : 0;
  for (int processor = 0; processor < CPU_SETSIZE && !error; processor++) {
    if (!CPU_ISSET(processor, online)) continue;
    delay_fair_server(processor);
    cpu_set_t own = {0};
    CPU_SET(processor, &own);
    int pid = start_holder(stacks += STACK_BYTES);
    if (pid > 0) pids[(*count)++] = pid;
    if (pid < 0 || sched_setaffinity(pid, sizeof own, &own) || set_priority(pid, TOP_PRIORITY)) {
      error = errno;
    }
  }
  return_to_inner_pids(inner);
  return error;
}

/* Returns when the hold is over: 0, or an error number if it has not begun. */
static int hold(void) {
  static int pids[CPU_SETSIZE];
  cpu_set_t online;
  if (!is_init) return EPERM;
  if (sched_getaffinity(0, sizeof online, &online)) return errno;
  phase = PREPARING;
  missing = CPU_COUNT(&online);
  char *stacks = malloc(missing * STACK_BYTES);
  int count = 0, error = stacks ? start_holders(&online, stacks, pids, &count) : ENOMEM;
  set_phase(error ? OVER : STARTING);
  syscall(SYS_futex, &phase, FUTEX_WAIT, STARTING, &(struct timespec){START_LIMIT_S, 0});
  if (leave_starting(OVER)) error = EBUSY;
  for (int i = 0; i < count; i++) {
    if (error) set_priority(pids[i], 0);
    waitpid(pids[i], 0, 0);
  }
  free(stacks);
  return error;
}

/* Call it between frames. What has arrived during a hold may ask for the next one. */
void serve_hold(void) {
  while (request_id && host_is_there) {
    int error = hold();
    if (error) send_number(DONE, request_id, error);
    cancel_hold();
    link_handle_peeked();
  }
}
