/* Starts processes as the host describes them, and reports their ends. */
#define _GNU_SOURCE
#include "attachments.h"
#include "container-init.h"
#include "container.h"
#include "descriptors.h"
#include "environment.h"
#include "export.h"
#include "folders.h"
#include "helpers.h"
#include "kill.h"
#include "late-output.h"
#include "link.h"
#include "log.h"
#include "options.h"
#include "payload.h"
#include "pipe-relays.h"
#include "processes.h"
#include "protocol.h"
#include "reaper.h"
#include "streams.h"
#include "timing.h"
#include <errno.h>
#include <fcntl.h>
#include <grp.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <sys/mount.h>
#include <sys/reboot.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <unistd.h>

enum { MAX_GROUPS = 256, TERMINAL_GROUP = 5 };

/* The wait status of the command that has ended the sandbox, or -1. */
static int command_status = -1;
/* Keeps a container's terminal open. Init systems open /dev/console only for each message, and the
 * terminal's output would end at the first close. */
static int console_fd = -1;

/* The needs of a new process, still in the host's payload. */
struct wanted {
  uint32_t flags, uid, gid, columns, rows, groups;
  gid_t group[MAX_GROUPS];
  char *folder, **words, **environment;
  int tag;
  struct timeout timeout;
  const uint8_t *key;
  uint8_t *note;
  uint32_t note_bytes;
};

/* The ends of a process's descriptors: `own` stay here, `its` go to the process. */
struct ends { int own[3], its[3], report[2]; };

static char **read_texts(struct reader *from) {
  uint32_t count = read_u32(from);
  if (count > FRAME_BYTES) count = 0;
  char **texts = calloc(count + 1, sizeof *texts);
  for (uint32_t i = 0; texts && i < count; i++) texts[i] = read_text(from);
  return texts;
}

/* A guest has at most one container. */
static uint32_t read_flags(struct reader *from) {
  uint32_t given = read_u32(from);
  uint32_t flags = given & (HAS_INPUT | HAS_TERMINAL | IS_MAIN | IS_TOOL | IS_SERVICE | IS_COMMAND);
  if (find_container()) return flags | (flags & IS_TOOL ? given & JOINS_CONTAINER : JOINS_CONTAINER);
  return is_init && main_process ? flags | (given & (IS_CONTAINER | HAS_INIT)) : flags;
}

static int read_wanted(struct wanted *to, struct reader from) {
  int has_timeout = read_u32(&(struct reader){from.at, from.end}) & HAS_TIMEOUT;
  int has_key = read_u32(&(struct reader){from.at, from.end}) & HAS_ATTACHMENT;
  to->flags = read_flags(&from);
  to->key = has_key ? read_key(&from) : 0;
  to->tag = to->flags & (IS_MAIN | IS_TOOL) ? 0 : choose_tag();
  to->uid = read_u32(&from);
  to->gid = read_u32(&from);
  to->columns = read_u32(&from);
  to->rows = read_u32(&from);
  to->groups = 0;
  for (uint32_t left = read_u32(&from); left > 0 && from.at < from.end; left--) {
    uint32_t group = read_u32(&from);
    if (to->groups < MAX_GROUPS) to->group[to->groups++] = group;
  }
  to->folder = read_text(&from);
  to->words = read_texts(&from);
  to->environment = read_texts(&from);
  to->timeout = (struct timeout){0};
  if (has_timeout) to->timeout.at = now_ms() + read_u64(&from), to->timeout.host_at = read_u64(&from);
  to->note = from.at;
  to->note_bytes = from.end - from.at;
  return to->words && to->environment;
}

static void close_all(struct ends *ends) {
  int *all = (int *)ends;
  for (int i = 0; i < 8; i++) {
    /* A terminal's end stands for two descriptors. */
    for (int j = i + 1; j < 8; j++) if (all[j] == all[i]) all[j] = -1;
    if (all[i] >= 0) close(all[i]);
    all[i] = -1;
  }
}

static int open_terminal(struct ends *ends, const struct wanted *wanted) {
  int locked = 0, number = 0;
  char name[32];
  int own = open("/dev/ptmx", O_RDWR | O_NOCTTY | O_CLOEXEC);
  if (own < 0) return -1;
  ends->own[0] = ends->own[1] = own;
  if (ioctl(own, TIOCSPTLCK, &locked) || ioctl(own, TIOCGPTN, &number)) return -1;
  snprintf(name, sizeof name, "/dev/pts/%d", number);
  int its = open(name, O_RDWR | O_NOCTTY | O_CLOEXEC);
  if (its < 0) return -1;
  ends->its[0] = ends->its[1] = ends->its[2] = its;
  struct winsize size = {wanted->rows, wanted->columns, 0, 0};
  ioctl(own, TIOCSWINSZ, &size);
  return fchown(its, wanted->uid, TERMINAL_GROUP);
}

/* Lets a tool continue while its stream is paused. A small file takes two of a pipe's pages. */
enum { TOOL_PIPE_BYTES = 1048576 };

/* Programs open their output again as /dev/stdout, which only its owner may do. */
static int open_pipe(int *own, int *its, int own_is, const struct wanted *wanted) {
  int both[2];
  if (pipe2(both, O_CLOEXEC)) return -1;
  *own = both[own_is];
  *its = both[!own_is];
  if (wanted->flags & IS_TOOL) fcntl(*own, F_SETPIPE_SZ, TOOL_PIPE_BYTES);
  return fchown(*its, wanted->uid, wanted->gid);
}

static int open_ends(struct ends *ends, const struct wanted *wanted) {
  memset(ends, -1, sizeof *ends);
  if (pipe2(ends->report, O_CLOEXEC)) return -1;
  if (wanted->flags & HAS_TERMINAL) return open_terminal(ends, wanted);
  if (wanted->flags & HAS_INPUT) {
    if (open_pipe(&ends->own[0], &ends->its[0], 1, wanted)) return -1;
  } else if ((ends->its[0] = open("/dev/null", O_RDONLY | O_CLOEXEC)) < 0) return -1;
  if (open_pipe(&ends->own[1], &ends->its[1], 0, wanted)) return -1;
  if (wanted->flags & IS_MAIN) {
    /* One pipe keeps the order of output and errors. */
    ends->its[2] = ends->its[1];
    return 0;
  }
  return open_pipe(&ends->own[2], &ends->its[2], 0, wanted);
}

/* The step that failed, for the host's message. */
enum step { PREPARING, ENTERING_FOLDER, RUNNING };

/* When memory runs out, the kernel is to end commands before the template's own programs. */
static int open_oom_score(const struct wanted *wanted) {
  if (proc_fd < 0 || wanted->flags & (IS_MAIN | IS_TOOL | IS_SERVICE)) return -1;
  return openat(proc_fd, "self/oom_score_adj", O_WRONLY | O_CLOEXEC);
}

/* Runs in the new process, and returns only when it fails. */
static enum step become(const struct wanted *wanted, const struct ends *ends) {
  setsid();
  set_tag(wanted->tag);
  if (wanted->flags & HAS_TERMINAL) ioctl(ends->its[0], TIOCSCTTY, 0);
  for (int i = 0; i < 3; i++) if (dup2(ends->its[i], i) < 0) return PREPARING;
  sigset_t none;
  sigemptyset(&none);
  sigprocmask(SIG_SETMASK, &none, 0);
  signal(SIGPIPE, SIG_DFL);
  /* The command sees only its own processes, as number 1 of them. */
  if (wanted->flags & IS_MAIN && is_init) mount("proc", "/proc", "proc", 0, 0);
  if (wanted->flags & IS_CONTAINER && prepare_container(wanted->flags & HAS_TERMINAL)) return PREPARING;
  if (wanted->flags & JOINS_CONTAINER && join_container()) return PREPARING;
  int init = wanted->flags & HAS_INIT ? openat(proc_fd, "self/exe", O_PATH | O_CLOEXEC) : -1;
  int has_group = wanted->flags & (IS_CONTAINER | JOINS_CONTAINER);
  if (!(wanted->flags & IS_TOOL) && apply_limits(has_group)) return PREPARING;
  int oom_score = open_oom_score(wanted);
  if (getuid() == 0 && (setgroups(wanted->groups, wanted->group) || setgid(wanted->gid) ||
                        setuid(wanted->uid))) return PREPARING;
  /* Written by root, the score would also be the user's minimum. Browsers and container engines set
   * lower ones for their children. */
  if (oom_score >= 0) (void)!write(oom_score, "1000", 4);
  if (chdir(wanted->folder)) return ENTERING_FOLDER;
  if (!wanted->words[0]) for (;;) if (wait(0) < 0) sleep(1);
  if (wanted->flags & IS_TOOL) fexecve(tools_fd, wanted->words, wanted->environment);
  else if (wanted->flags & HAS_INIT) exec_init(init, wanted->words, wanted->environment, ends->report[1]);
  else {
    extern char **environ;
    environ = wanted->environment;
    execvp(wanted->words[0], wanted->words);
  }
  return RUNNING;
}

/* What a new process reports first: its numbers for the guest's programs and for the agent. */
struct pids { uint32_t seen, outer; };

static void run_child(const struct wanted *wanted, const struct ends *ends, int has_reaper) {
  uint32_t why[2] = {0, PREPARING};
  if (has_reaper && fork_below_reaper()) why[0] = errno;
  int is_container = wanted->flags & IS_CONTAINER;
  if (is_container && create_container()) why[0] = errno;
  struct pids pids = {getpid(), has_reaper || is_container ? read_outer_pid() : 0};
  (void)!write(ends->report[1], &pids, sizeof pids);
  if (!why[0]) why[1] = become(wanted, ends), why[0] = errno;
  (void)!write(ends->report[1], why, sizeof why);
  _exit(127);
}

/* The report is closed without a word when the program runs. A process that does not even report
 * its numbers was killed. */
void finish_start(struct stream *one) {
  struct pids pids;
  if (!one->seen_pid && read(one->report, &pids, sizeof pids) == sizeof pids) {
    one->seen_pid = pids.seen;
    return;
  }
  uint32_t failed[2] = {ESRCH, PREPARING}, started[2] = {one->seen_pid, 0};
  if (!one->seen_pid || read(one->report, failed, sizeof failed) == sizeof failed) {
    send_frame(DONE, one->id, failed, sizeof failed);
    remove_stream(one);
    return;
  }
  close(one->report);
  one->report = -1;
  one->connecting = 0;
  send_frame(STARTED, one->id, started, sizeof started);
}

static void close_console(void) {
  if (console_fd >= 0) close(console_fd);
  console_fd = -1;
}

static void add_process(uint32_t id, const struct wanted *wanted, struct ends *ends, int child,
                        struct pids pids) {
  struct stream *one = add_stream(id, PROCESS_STREAM);
  if (!one) return;
  one->flags = wanted->flags;
  if (wanted->key) one->flags |= IS_UNHEARD, attach_to_process(wanted->key, one, 1);
  one->pid = pids.outer ? (int)pids.outer : child;
  one->reaper = pids.outer && !(wanted->flags & IS_CONTAINER) ? child : 0;
  one->seen_pid = pids.seen;
  one->tag = wanted->tag;
  one->timeout = wanted->timeout;
  one->note = malloc(wanted->note_bytes + 1);
  if (one->note) memcpy(one->note, wanted->note, one->note_bytes = wanted->note_bytes);
  for (int i = 0; i < 3; i++) if (ends->own[i] >= 0) unblock(ends->own[i]);
  one->input = ends->own[0];
  one->output = ends->own[1];
  one->errors = ends->own[2];
  if (wanted->flags & IS_MAIN) {
    main_process = one;
    log_begin(one->output);
    one->output = -1;
  }
  if (wanted->flags & IS_CONTAINER && wanted->flags & HAS_TERMINAL) {
    close_console();
    console_fd = fcntl(ends->its[0], F_DUPFD_CLOEXEC, 0);
  }
  memset(ends->own, -1, sizeof ends->own);
  one->report = ends->report[0];
  ends->report[0] = -1;
  one->connecting = 1;
  if (folder_count) add_relays(one);
  else if (!(wanted->flags & JOINS_CONTAINER)) finish_start(one);
}

/* Clients try bash first, which small images lack, and a failed start would cost two forks. Paths
 * elsewhere, as in /proc, may exist only for the new process. A wrong folder is reported first. */
static int is_missing(const struct wanted *wanted) {
  const char *program = wanted->words[0];
  if (!program || wanted->flags & (IS_TOOL | HAS_INIT) || strncmp(program, "/bin/", 5)) return 0;
  if (leaves_root_disk(program) || leaves_root_disk(wanted->folder)) return 0;
  struct stat found;
  return lstat(program, &found) && errno == ENOENT && !stat(wanted->folder, &found) &&
         S_ISDIR(found.st_mode);
}

void start_process(uint32_t id, struct reader from) {
  struct wanted wanted;
  struct ends ends;
  uint32_t failed[2] = {0, PREPARING};
  memset(&ends, -1, sizeof ends);
  int is_read = read_wanted(&wanted, from);
  int is_main = wanted.flags & IS_MAIN;
  if (!is_read || (is_main && main_process)) failed[0] = EINVAL;
  else if (is_missing(&wanted)) failed[0] = ENOENT, failed[1] = RUNNING;
  else if (wanted.key && (failed[0] = reserve_attachment(wanted.key))) failed[1] = PREPARING;
  else if (open_ends(&ends, &wanted)) failed[0] = errno;
  /* The next process is number 1 of a new space, to which all later ones belong. */
  else if (is_main && is_init && unshare(CLONE_NEWPID)) failed[0] = errno;
  else {
    int pid = wanted.flags & JOINS_CONTAINER ? fork_into_container(wanted.flags & IS_TOOL) : fork();
    if (pid == 0) run_child(&wanted, &ends, needs_reaper(wanted.flags));
    if (pid < 0) failed[0] = errno;
    else {
      struct pids pids = {0, 0};
      close(ends.report[1]);
      ends.report[1] = -1;
      /* A container's group may be throttled or frozen, which must not hold up the agent. */
      int joins = wanted.flags & JOINS_CONTAINER;
      if (!joins) (void)!read(ends.report[0], &pids, sizeof pids);
      /* The program may be in a client's folder, whose requests this process must pass on. */
      if (joins || folder_count || read(ends.report[0], failed, sizeof failed) != sizeof failed) {
        add_process(id, &wanted, &ends, pid, pids);
        failed[0] = 0;
      } else waitpid(pid, 0, 0);
    }
  }
  close_all(&ends);
  if (is_read) free(wanted.words), free(wanted.environment);
  if (failed[0]) send_frame(DONE, id, failed, sizeof failed);
}

/* Ends what belonged to the host that is gone. Processes continue, and do not wait for a reader. */
void leave_host(void) {
  note_lost_host();
  for (struct stream *one = streams, *next; one; one = next) {
    next = one->next;
    if (one->kind != PROCESS_STREAM || one->flags & IS_WORK) remove_stream(one);
    else one->flags |= IS_UNHEARD;
  }
}

/* Tells a new host what runs. */
void list_processes(void) {
  static uint8_t frame[16 + FRAME_BYTES];
  for (struct stream *one = streams, *next; one; one = next) {
    next = one->next;
    if (one->flags & IS_OVER) continue;
    uint32_t facts[2] = {one->seen_pid, one->flags};
    memcpy(frame, facts, sizeof facts);
    memcpy(frame + sizeof facts, one->note, one->note_bytes);
    send_frame(PROCESS, one->id, frame, sizeof facts + one->note_bytes);
  }
}

/* The main process reports the command's exit as its own. A signal becomes the code that shells give,
 * because the host takes some signals of the main process for a power-off. */
static void keep_command_status(const struct stream *one) {
  if (!main_process || main_process->exited || command_status >= 0) return;
  command_status = WIFSIGNALED(one->status) ? (128 + WTERMSIG(one->status)) << 8 : one->status;
}

static void end_with_command(void) {
  if (main_process && !main_process->exited) kill(main_process->pid, main_process->sent_signal = SIGKILL);
}

/* A process is over when it has exited and its output is on its way to the host. Programs that it
 * left behind may keep its output open; theirs is thrown away from then on. */
static int tell_end(struct stream *one) {
  if (one->flags & IS_OVER) return one->output < 0 && one->errors < 0;
  /* A stop may end the main process while the output is still read. */
  if (one->flags & IS_COMMAND) keep_command_status(one);
  if (!is_output_complete(one)) return 0;
  uint32_t end[3] = {0, 0, 0};
  if (WIFSIGNALED(one->status)) end[1] = WTERMSIG(one->status);
  else end[0] = WEXITSTATUS(one->status);
  end[2] = one->timeout.is_exceeded && end[1] == SIGKILL;
  /* The end of the sandbox would take with it what its attached clients have not got. */
  if (keep_exit(one, end) && one->flags & IS_COMMAND && main_process && !main_process->exited) return 0;
  send_frame(EXITED, one->id, end, sizeof end);
  note_ended_command(one);
  one->flags |= IS_OVER | IS_UNHEARD;
  if (one->flags & IS_COMMAND) end_with_command();
  return 0;
}

static void note_exit(int pid, int status) {
  for (struct stream *one = streams; one; one = one->next) {
    if (one->pid != pid || one->exited) continue;
    one->exited = 1;
    if (one->flags & IS_CONTAINER) close_console();
    one->status = one == main_process && command_status >= 0 ? command_status : status;
  }
}

/* Collects all children, also the orphans that process 1 inherits. */
void reap(void) {
  int status, pid;
  while ((pid = waitpid(-1, &status, WNOHANG)) > 0) {
    note_exit(pid, status);
    note_reaper_exit(pid);
  }
  read_reaper_reports(note_exit);
}

void tell_ends(void) {
  for (struct stream *one = streams, *next; one; one = next) {
    next = one->next;
    if (!one->exited || one->connecting || one == main_process) continue;
    if (tell_end(one)) remove_stream(one);
  }
}

void power_off(void) {
  close_folders();
  stop_exports();
  sync();
  mount(0, "/", 0, MS_REMOUNT | MS_RDONLY, 0);
  reboot(RB_POWER_OFF);
}

/* An operation on files: its exit code is the error number. */
void add_work(uint32_t id, int pid, int output) {
  struct stream *one = add_stream(id, PROCESS_STREAM);
  if (!one) {
    close(output);
    return;
  }
  one->flags = IS_WORK;
  one->pid = pid;
  one->output = output;
  unblock(output);
}
