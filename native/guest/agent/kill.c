/*
 * Kills a command with everything that it has started, on request or at its timeout.
 *
 * A daemon leaves its command's process group, session and tree. So each command gets a tag that all
 * its descendants inherit: its own value of the timer slack, a few microseconds above the default.
 * Unlike variables and resource limits, that value survives `env -i`, su and sudo. A cgroup for each
 * command would hide a container's limits, and get in the way of systemd and container engines.
 */
#define _GNU_SOURCE
#include "descriptors.h"
#include "environment.h"
#include "kill.h"
#include "streams.h"
#include "timing.h"
#include <dirent.h>
#include <fcntl.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

enum { DEFAULT_SLACK_NS = 50000, TAG_COUNT = 10000, MAX_PIDS = 1 << 22 };
/* Other programs could continue the stopped processes, and so keep the agent busy. */
enum { MAX_PASSES = 100 };

static int last_tag;
/* By tag: the number of the command, once its end was reported. */
static uint32_t ended_pids[TAG_COUNT];

/* Returns 0 outside of a guest, where other agents use the same tags. */
static DIR *open_processes(void) {
  return proc_fd < 0 ? 0 : fdopendir(openat(proc_fd, ".", O_RDONLY | O_DIRECTORY | O_CLOEXEC));
}

/* Skips the kernel's threads and the agent's own processes. Returns 0 at the end. */
static int read_next_pid(DIR *processes) {
  int own_session = getsid(0);
  for (struct dirent *entry; (entry = readdir(processes));) {
    int pid = atoi(entry->d_name), session = pid ? getsid(pid) : 0;
    if (session > 0 && session != own_session) return pid;
  }
  return 0;
}

/* Returns the number after the label in a file of the process, or 0. */
static long read_number(int pid, const char *file, const char *label) {
  char path[32], text[256];
  snprintf(path, sizeof path, "%d/%s", pid, file);
  read_at(proc_fd, path, text, sizeof text);
  char *found = strstr(text, label);
  return found ? strtol(found + strlen(label), 0, 10) : 0;
}

static int read_tag(int pid) {
  long tag = read_number(pid, "timerslack_ns", "") - DEFAULT_SLACK_NS;
  return tag > 0 && tag < TAG_COUNT ? tag : 0;
}

static void find_used_tags(char *is_used) {
  DIR *processes = open_processes();
  memset(is_used, !processes, TAG_COUNT);
  if (!processes) return;
  for (int pid; (pid = read_next_pid(processes));) is_used[read_tag(pid)] = 1;
  for (struct stream *one = streams; one; one = one->next) is_used[one->tag] = 1;
  closedir(processes);
}

/* Returns a tag that no process has, or 0. Programs that set a slack choose round values. */
int choose_tag(void) {
  static char is_used[TAG_COUNT];
  for (int tries = 0; tries < 2 * TAG_COUNT; tries++) {
    if (++last_tag == TAG_COUNT) last_tag = 0, find_used_tags(is_used);
    if (last_tag % 100 == 0 || is_used[last_tag]) continue;
    ended_pids[last_tag] = 0;
    return last_tag;
  }
  return 0;
}

/* Runs in the new process. */
void set_tag(int tag) {
  if (tag) prctl(PR_SET_TIMERSLACK, (long)DEFAULT_SLACK_NS + tag);
}

struct pid_set { int highest; uint8_t bits[MAX_PIDS / 8]; };

static int has_pid(const struct pid_set *set, int pid) { return set->bits[pid / 8] >> pid % 8 & 1; }

/* Session and parent find the programs that have set a slack of their own. */
static int belongs_to(const struct stream *one, int pid, const struct pid_set *found) {
  if (one->tag && read_tag(pid) == one->tag) return 1;
  int session = getsid(pid);
  if (session > 0 && (has_pid(found, session) || (!one->exited && session == one->pid))) return 1;
  /* Reading `stat` would wait for an exec, which may itself wait for a client's folder. */
  int parent = read_number(pid, "status", "\nPPid:");
  return parent && (parent == one->reaper || has_pid(found, parent));
}

/* Stops the command's processes that are not in `found`, and adds them. Returns their number. */
static int stop_more(const struct stream *one, DIR *processes, struct pid_set *found) {
  int count = 0;
  rewinddir(processes);
  for (int pid; (pid = read_next_pid(processes));) {
    if (has_pid(found, pid) || !belongs_to(one, pid, found)) continue;
    kill(pid, SIGSTOP);
    found->bits[pid / 8] |= 1 << pid % 8;
    if (pid > found->highest) found->highest = pid;
    count++;
  }
  return count;
}

/* Stopped processes keep their children, and do not react to each other's ends. A fork that is under
 * way still completes after a stop, but not after a kill, so another pass follows the kills. */
static void kill_descendants(const struct stream *one) {
  DIR *processes = open_processes();
  if (!processes) return;
  /* Pages that are never written take no memory. */
  struct pid_set *found = calloc(1, sizeof *found);
  for (int passes = 0; found && passes++ < MAX_PASSES && stop_more(one, processes, found);) {
    while (passes++ < MAX_PASSES && stop_more(one, processes, found)) {}
    for (int pid = 1; pid <= found->highest; pid++) if (has_pid(found, pid)) kill(pid, SIGKILL);
  }
  closedir(processes);
  free(found);
}

void kill_command(struct stream *one) {
  if (one->pid <= 0) return;
  one->sent_signal = SIGKILL;
  one->timeout.at = 0;
  if (!one->exited) kill(-one->pid, SIGSTOP);
  kill_descendants(one);
  /* A process that is still starting has neither its tag nor its group. */
  if (!one->exited) kill(one->pid, SIGKILL), kill(-one->pid, SIGKILL);
}

void note_ended_command(const struct stream *one) {
  if (one->tag) ended_pids[one->tag] = one->seen_pid;
}

/* Kills what the latest ended command with this number has left behind. */
void kill_leftovers(uint32_t seen_pid) {
  for (int age = 0; seen_pid && age < TAG_COUNT; age++) {
    int tag = (last_tag + TAG_COUNT - age) % TAG_COUNT;
    if (ended_pids[tag] != seen_pid) continue;
    kill_descendants(&(struct stream){.tag = tag, .exited = 1});
    return;
  }
}

/* Kills the commands whose time is up, and shortens poll's timeout for the others. */
void enforce_timeouts(int *timeout_ms) {
  for (struct stream *one = streams; one; one = one->next) {
    /* The host must learn of the start first, or it would report that the start has failed. */
    if (!one->timeout.at || one->exited || !one->seen_pid) continue;
    long left = one->timeout.at - now_ms();
    if (left > 0) shorten_timeout(timeout_ms, left);
    else one->timeout.is_exceeded = 1, kill_command(one);
  }
}

/* The monotonic clock stands still while a guest is saved, and programs may set the other clock. */
void advance_timeouts(long host_ms) {
  for (struct stream *one = streams; one; one = one->next) {
    if (!one->timeout.at) continue;
    long left = one->timeout.host_at - host_ms, at = now_ms() + (left > 0 ? left : 0);
    if (at < one->timeout.at) one->timeout.at = at;
  }
  enforce_timeouts(&(int){0});
}
