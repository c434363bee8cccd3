/*
 * The guest's agent. The init script of the initial root becomes this program, with two words: the
 * port to the host, and the folder for the image. In a base snapshot a third word names the drive
 * on which the image will arrive. Without words it serves descriptor 3 as an ordinary program and
 * ends with its host.
 */
#define _GNU_SOURCE
#include "agent.h"
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/io.h>
#include <sys/ioctl.h>
#include <sys/signalfd.h>
#include <sys/socket.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <termios.h>
#include <time.h>
#include <unistd.h>

/* Increases when the host can ask for more. */
enum { PROTOCOL = 7, MAX_STREAMS = 2000, LAST_WORDS_MS = 3000 };
/* The least share holds a report of inotify(7), and fits into the link for all streams at once. */
enum { TURN_BYTES = 262144, MIN_SHARE_BYTES = 1024 };

int is_in_guest, is_init, host_is_there, tools_fd = -1, identity_fd = -1, proc_fd = -1;
/* The host answers the end of the command with FORGET. A command may end while the host still sends
 * the requests of its start, and a host that writes to an ended VM loses what it has not read. */
static int host_confirms_end;
static struct pollfd polled[4 + 3 * MAX_STREAMS + MAX_NETWORKS + MAX_FOLDERS];
/* The start of a payload that is too long for a frame, or that contains the mark. */
static uint8_t parts[8 * FRAME_BYTES];
static size_t parts_bytes;

uint32_t read_u32(struct reader *from) {
  uint32_t number = 0;
  if (from->end - from->at < 4) from->at = from->end;
  else memcpy(&number, from->at, 4), from->at += 4;
  return number;
}

uint64_t read_u64(struct reader *from) {
  uint64_t low = read_u32(from);
  return low | (uint64_t)read_u32(from) << 32;
}

char *read_text(struct reader *from) {
  uint8_t *end = memchr(from->at, 0, from->end - from->at);
  if (!end) return from->at = from->end, "";
  char *text = (char *)from->at;
  from->at = end + 1;
  return text;
}

void host_arrived(void) {
  if (host_is_there) return;
  host_is_there = 1;
  fcntl(link_fd, F_SETFL, O_NONBLOCK);
}

/* From now on SIGIO tells when a host comes. Until then, poll would report its absence at once. */
void host_left(void) {
  if (!is_in_guest) exit(0);
  if (host_is_there) leave_host();
  host_is_there = 0;
  fcntl(link_fd, F_SETFL, O_NONBLOCK | O_ASYNC);
}

static void welcome(struct reader from) {
  uint64_t session = read_u64(&from), log = read_u64(&from);
  uint8_t answer[12];
  uint32_t protocol = PROTOCOL;
  leave_host();
  link_reset();
  memcpy(answer, &session, 8);
  memcpy(answer + 8, &protocol, 4);
  send_frame(WELCOME, 0, answer, sizeof answer);
  list_processes();
  send_frame(LISTED, 0, 0, 0);
  log_seek(log);
}

static void resize(struct stream *one, struct reader from) {
  uint32_t columns = read_u32(&from), rows = read_u32(&from);
  struct winsize size = {rows, columns, 0, 0};
  if (one->input >= 0) ioctl(one->input, TIOCSWINSZ, &size);
}

/* Only SIGKILL goes to all descendants. */
enum signal_target { TO_PROCESS, TO_GROUP, TO_DESCENDANTS };

static void send_signal(struct stream *one, struct reader from) {
  int number = read_u32(&from), target = read_u32(&from);
  if (target == TO_DESCENDANTS) kill_command(one);
  else if (!one->exited && one->pid > 0) {
    /* Other members of a group may still handle the signal, and get the whole time for their output. */
    one->sent_signal = target == TO_GROUP && number != SIGKILL ? 0 : number;
    kill(target == TO_GROUP ? -one->pid : one->pid, number);
  }
}

void handle_frame(uint32_t type, uint32_t id, uint8_t *payload, uint32_t bytes) {
  if (type == HELLO) parts_bytes = 0;
  if (type == PART || parts_bytes) {
    if (bytes > sizeof parts - parts_bytes) bytes = sizeof parts - parts_bytes;
    memcpy(parts + parts_bytes, payload, bytes);
    parts_bytes += bytes;
    if (type == PART) return;
    payload = parts, bytes = parts_bytes, parts_bytes = 0;
  }
  struct reader from = {payload, payload + bytes};
  struct stream *one = id ? find_stream(id) : 0;
  switch (type) {
  case HELLO: cancel_hold(); welcome(from); return;
  case RENEW: cancel_hold(); renew(from); return;
  case HOLD: request_hold(id, from); return;
  case KILL_LEFTOVERS: kill_leftovers(read_u32(&from)); return;
  case CLOCK: tell_time(id); return;
  case ADJUST: adjust_clock(from); return;
  case LOG_TAKEN:
    log_taken(read_u64(&from));
    if (from.at < from.end) log_blocks = read_u32(&from);
    return;
  case ENTER_ROOT: host_confirms_end = 1; send_number(DONE, id, enter_root()); return;
  case MOUNT: send_number(DONE, id, mount_for_host(from)); return;
  case LIMIT: send_number(DONE, id, set_limits(from)); return;
  case RELEASE: release_attachment(from); return;
  case WATCH: watch(id, from); return;
  case NETWORKS: set_networks(id, from); return;
  }
  if (!one) {
    if (type == START) start_process(id, from);
    else if (type == ATTACH) attach(id, from);
    else if (type == OPEN) open_file(id, from);
    else if (type == DIAL) dial(id, from);
    else if (type == ACCEPT) await_connection(id, from);
    else if (type == FILE_WORK) file_work(id, from);
    else if (type == FOLDER) attach_folder(id, from);
    else if (type == EXPORT) export_folder(id, from);
    return;
  }
  switch (type) {
  case INPUT: take_input(one, payload, bytes); break;
  case INPUT_END: one->input_ends |= 1; write_input(one); break;
  case CREDIT:
    one->credit += read_u32(&from);
    /* Credit may cross the report of the end. A program in the background would then wait for more. */
    if (!(one->flags & IS_OVER)) one->flags &= ~IS_UNHEARD;
    break;
  case CONFIRM: confirm_output(one, read_u64(&from)); break;
  case SIGNAL: send_signal(one, from); break;
  case RESIZE: resize(one, from); break;
  case MESSAGE:
    if (one->kind == NETWORK_STREAM) take_packet(payload, bytes);
    else take_response(id, payload, bytes);
    break;
  case FORGET:
    if (one->kind == PROCESS_STREAM) one->flags |= IS_UNHEARD;
    else remove_stream(one);
  }
}

static void connected(struct stream *one) {
  int error = 0;
  socklen_t size = sizeof error;
  getsockopt(one->output, SOL_SOCKET, SO_ERROR, &error, &size);
  one->connecting = 0;
  if (error) {
    send_number(DONE, one->id, error);
    remove_stream(one);
  } else send_frame(STARTED, one->id, 0, 0);
}

static int awaits_report(const struct stream *one) {
  return one->report >= 0 && (one->connecting || one->kind == WRITE_STREAM);
}

void shorten_timeout(int *timeout_ms, long to_ms) {
  if (*timeout_ms < 0 || *timeout_ms > to_ms) *timeout_ms = to_ms < INT_MAX ? to_ms : INT_MAX;
}

/* Shortens the timeout to the end of the pause. */
static int is_paused(struct stream *one, int *timeout_ms) {
  long left = one->paused_until && !one->exited ? one->paused_until - now_ms() : 0;
  if (left <= 0) return one->paused_until = 0;
  shorten_timeout(timeout_ms, left);
  return 1;
}

/* A descriptor without a wanted event is left out, because poll reports its end all the same. */
static int poll_streams(int count, int *timeout_ms) {
  int has_room = link_has_room();
  for (struct stream *one = streams; one && count < 4 + 3 * MAX_STREAMS - 3; one = one->next) {
    int wants = one->flags & IS_UNHEARD || (has_room && one->credit > 0);
    if (one->kind == ACCEPT_STREAM) wants = has_room;
    if (one->flags & IS_COMMAND && !log_wants_more()) wants = 0;
    if (!attachment_room(one, 0)) wants = 0;
    int has_input = one->waiting_from < one->waiting_bytes || one->connecting;
    if (one->connecting && one->report >= 0) has_input = 0;
    if (is_paused(one, timeout_ms)) wants = has_input = 0;
    poll_late_output(one, wants, timeout_ms);
    int output = wants && !one->connecting && !has_reached_limit(one, 0) ? one->output : -1;
    int errors = wants && !has_reached_limit(one, 1) ? one->errors : -1;
    int third = awaits_report(one) ? one->report : errors;
    polled[count++] = (struct pollfd){has_input ? input_of(one) : -1, POLLOUT, 0};
    polled[count++] = (struct pollfd){output, POLLIN, 0};
    polled[count++] = (struct pollfd){third, POLLIN, 0};
  }
  return count;
}

/* Divides a turn's output evenly, so that many busy streams neither overfill the link nor starve. */
size_t share_of_turn(int ready) {
  size_t share = TURN_BYTES / (ready ? ready : 1);
  return share < MIN_SHARE_BYTES ? MIN_SHARE_BYTES : share;
}

static size_t output_share(int count) {
  int ready = 0;
  for (int at = 4; at < count; at += 3) ready += !!polled[at + 1].revents + !!polled[at + 2].revents;
  return share_of_turn(ready);
}

/* The streams are those of `poll_streams`, in its order, unless one was removed meanwhile. */
static void serve_streams(int count) {
  struct stream *one = streams;
  size_t share = output_share(count);
  for (int at = 4; at < count && one; at += 3) {
    struct stream *next = one->next;
    uint32_t id = one->id;
    if (polled[at].revents) {
      if (one->connecting) connected(one);
      else write_input(one);
    }
    if (polled[at + 1].revents && find_stream(id) == one) {
      if (one->kind == ACCEPT_STREAM) accept_connection(one);
      else read_output(one, &one->output, OUTPUT, share);
    }
    if (polled[at + 2].revents && find_stream(id) == one) {
      if (!awaits_report(one)) read_output(one, &one->errors, ERRORS, share);
      else if (one->kind == PROCESS_STREAM) finish_start(one);
      else read_report(one);
    }
    one = next;
  }
}

long now_ms(void) {
  struct timespec now;
  clock_gettime(CLOCK_MONOTONIC, &now);
  return now.tv_sec * 1000 + now.tv_nsec / 1000000;
}

/* The sandbox ends with its command, as soon as the host has its last words. */
static void end_with_main(void) {
  static long since;
  static int is_told;
  if (!main_process || !main_process->exited) return;
  if (!since && log_blocks && !log_is_told()) return;
  if (!since) since = now_ms();
  if (log_fd >= 0) log_read();
  /* The host finds out from the kernel's messages that memory ran out. */
  log_read_kernel();
  if (!is_told && (log_fd < 0 || !host_is_there || now_ms() - since > 100)) {
    uint32_t end[2] = {WEXITSTATUS(main_process->status), 0};
    if (WIFSIGNALED(main_process->status)) end[0] = 0, end[1] = WTERMSIG(main_process->status);
    log_send();
    send_frame(EXITED, main_process->id, end, sizeof end);
    is_told = 1;
  }
  int is_heard = is_told && link_is_idle() && log_is_told();
  if (host_confirms_end && !(main_process->flags & IS_UNHEARD)) is_heard = 0;
  if (!is_heard && host_is_there && now_ms() - since < LAST_WORDS_MS) return;
  if (!is_init) exit(0);
  power_off();
}

static int open_signals(void) {
  sigset_t wanted;
  sigemptyset(&wanted);
  sigaddset(&wanted, SIGCHLD);
  sigaddset(&wanted, SIGIO);
  sigaddset(&wanted, SIGALRM);
  sigprocmask(SIG_BLOCK, &wanted, 0);
  signal(SIGPIPE, SIG_IGN);
  return signalfd(-1, &wanted, SFD_NONBLOCK | SFD_CLOEXEC);
}

/* Kernels before 6.14 leave the old timer running that they do not use. Each of its ticks, 36 times
 * a second, wakes the host's emulation of it. */
static void stop_unused_timer(void) {
#ifdef __x86_64__
  char name[16] = "";
  int fd = open("/sys/devices/system/clockevents/clockevent0/current_device", O_RDONLY | O_CLOEXEC);
  ssize_t length = fd < 0 ? 0 : read(fd, name, sizeof name - 1);
  if (fd >= 0) close(fd);
  if (length <= 0 || !strncmp(name, "pit", 3) || ioperm(0x40, 4, 1)) return;
  /* Counts down once, then stands still. */
  outb(0x30, 0x43);
  outb(0, 0x40);
  outb(0, 0x40);
  ioperm(0x40, 4, 0);
#endif
}

static void boot_image(void) {
  int error = enter_root();
  if (!error) return;
  printf("templatecenter: the root filesystem does not mount: %s\n", strerror(error));
  fflush(stdout);
  tcdrain(1);
  power_off();
}

int main(int count, char **words) {
  if (count > 2 && !strcmp(words[0], INIT_NAME)) return run_init(words + 2);
  if (count == 3 && !strcmp(words[1], "--locks")) return hold_host_locks(words[2]);
  link_fd = count > 1 ? open(words[1], O_RDWR | O_CLOEXEC) : 3;
  if (link_fd < 0) return perror(words[1]), 1;
  fcntl(link_fd, F_SETFD, FD_CLOEXEC);
  unblock(link_fd);
  is_in_guest = count > 1;
  is_init = getpid() == 1;
  int signal_fd = open_signals();
  fcntl(link_fd, F_SETOWN, getpid());
  if (is_init) stop_unused_timer(), read_own_subnet();
  umask(022);
  if (is_in_guest) open_random();
  if (count > 2) prepare_root(words[2], words[3]), prepare_reapers(count, words);
  if (count == 3) boot_image();
  if (is_in_guest) host_left(), link_read();
  for (;;) {
    int link_events = POLLIN | (link_is_idle() ? 0 : POLLOUT);
    int is_ending = main_process && main_process->exited;
    polled[0] = (struct pollfd){signal_fd, POLLIN, 0};
    polled[1] = (struct pollfd){host_is_there || !is_in_guest ? link_fd : -1, link_events, 0};
    polled[2] = (struct pollfd){log_wants_more() ? log_fd : -1, POLLIN, 0};
    polled[3] = (struct pollfd){kernel_fd, POLLIN, 0};
    int timeout_ms = -1, used = poll_streams(4, &timeout_ms);
    int first_folder = used + poll_networks(polled + used);
    int all = first_folder + poll_folders(polled + first_folder, &timeout_ms);
    enforce_timeouts(&timeout_ms);
    poll_attachments(&timeout_ms);
    if (is_ending) shorten_timeout(&timeout_ms, 20);
    if (poll(polled, all, timeout_ms) < 0) continue;
    serve_networks(polled + used);
    serve_folders(polled + first_folder);
    if (polled[0].revents) {
      struct signalfd_siginfo one;
      while (read(signal_fd, &one, sizeof one) == sizeof one) {}
      reap();
      if (!host_is_there) link_read();
    }
    serve_streams(used);
    if (polled[2].revents) log_read();
    if (polled[3].revents) log_read_kernel();
    if (polled[1].revents & POLLIN) link_read();
    serve_hold();
    tell_ends();
    serve_attachments();
    if (host_is_there) log_send();
    link_write();
    end_with_main();
  }
}
