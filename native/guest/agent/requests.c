/* Passes each frame of the host to the file of its subject. */
#define _GNU_SOURCE
#include "accept.h"
#include "attachments.h"
#include "export.h"
#include "files.h"
#include "folders.h"
#include "hold.h"
#include "kill.h"
#include "link.h"
#include "log.h"
#include "networks.h"
#include "options.h"
#include "payload.h"
#include "ports.h"
#include "processes.h"
#include "protocol.h"
#include "requests.h"
#include "reseed.h"
#include "root.h"
#include "streams.h"
#include <signal.h>
#include <string.h>
#include <sys/ioctl.h>
#include <termios.h>

/* Increases when the host can ask for more. */
enum { PROTOCOL = 7 };

int host_confirms_end;
/* The start of a payload that is too long for a frame, or that contains the mark. */
static uint8_t parts[8 * FRAME_BYTES];
static size_t parts_bytes;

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
