/*
 * The guest's agent: process 1 of every sandbox. The host starts processes, moves their bytes, and
 * works with files, folders and local ports through it. It knows numbers and paths only: users,
 * environments and messages are the host's work.
 */
#ifndef AGENT_H
#define AGENT_H

#include <poll.h>
#include <stddef.h>
#include <stdint.h>

/* How long a client tries to replace a lost connection (`reconnectMs` in attachment-limits.ts). */
enum { RECONNECT_MS = 120000 };

/* The first bytes of a new host, before its first frame. They never occur within a frame, so that
 * they end one that its predecessor has left unfinished. */
#define MARK "\x9c\x1b\xe4""agent\x8f\x02\xd7""link\xf3"
enum { MARK_BYTES = 16, HEAD_BYTES = 12, FRAME_BYTES = 65536 };

/* A frame: bytes of payload, type, stream, each 4 bytes, little-endian. */
enum host_frame {
  HELLO = 1, RENEW, START, INPUT, INPUT_END, FORGET, SIGNAL, RESIZE, CREDIT,
  OPEN, DIAL, FILE_WORK, WATCH, CLOCK, ADJUST, LOG_TAKEN, ACCEPT, ENTER_ROOT, MOUNT, LIMIT,
  PART, MESSAGE, NETWORKS, FOLDER, EXPORT, HOLD,
  ATTACH, CONFIRM, RELEASE, KILL_LEFTOVERS
};
enum agent_frame {
  WELCOME = 32, PROCESS, LISTED, STARTED, OUTPUT, ERRORS, TAKEN, EXITED, DONE, WATCHED, TIME, LOG,
  GUEST_MESSAGE
};

/* Flags of START. A service is a program that the template starts beside its command. */
enum { HAS_INPUT = 1, HAS_TERMINAL = 2, IS_MAIN = 4, IS_TOOL = 8, IS_SERVICE = 16 };
/* A command that is started after the main process, and takes its part: its output also goes to the
 * log, and the sandbox ends with it. */
enum { IS_COMMAND = 32 };
/* Such a command may begin a container, as its process 1 or below an init. Later commands join the
 * container, and tools do so on request. */
enum { IS_CONTAINER = 64, HAS_INIT = 128, JOINS_CONTAINER = 4096 };
/* The timeout follows the environment: its milliseconds, and its end by the host's clock. */
enum { HAS_TIMEOUT = 1 << 20 };
/* The key of an attachment follows the flags. */
enum { HAS_ATTACHMENT = 8192, KEY_BYTES = 16 };
/* Flags that only this program sets: the output is thrown away, the process is an operation on
 * files and not the user's, and the host knows of its end. */
enum { IS_UNHEARD = 256, IS_WORK = 512, IS_OVER = 1024 };

/* Helpers stand between the agent and the pipes of the process. */
enum { HAS_RELAYS = 2048 };

enum kind {
  PROCESS_STREAM, READ_STREAM, WRITE_STREAM, SOCKET_STREAM, WATCH_STREAM, ACCEPT_STREAM,
  ATTACHMENT_STREAM,
  /* These two carry whole messages, without credit. */
  NETWORK_STREAM, FOLDER_STREAM
};

/* The reading of output after the exit. The pairs are for the output and the errors. */
struct late_output {
  long checked_at;              /* by now_ms, or 0 before the first wait */
  long read_ms;
  int is_read, has_unread, is_time_up;
  uint64_t bytes[2], limit[2];
};

struct timeout {
  long at;                      /* by now_ms, or 0 */
  long host_at;                 /* by the host's time of day, in milliseconds */
  int is_exceeded;
};

struct stream {
  struct stream *next;
  uint32_t id;
  enum kind kind;
  int input, output, errors;    /* descriptors, or -1 */
  int connecting;
  int report;                   /* from a process that prepares the stream, or -1 */
  int flags;
  int pid;                      /* as this process sees it */
  uint32_t seen_pid;            /* as the guest's programs see it */
  int reaper;                   /* pid of its parent, or 0 if that is this process */
  int exited, status;
  int tag;                      /* inherited by all that the process starts, or 0 */
  int sent_signal;              /* the host's last */
  struct timeout timeout;
  struct late_output late;
  int input_ends;               /* after what waits */
  long paused_until;            /* by now_ms, or 0: a tool's pipes are left alone until then */
  uint64_t credit;              /* bytes that the host will still take */
  uint8_t *waiting;             /* input that was not taken yet */
  size_t waiting_bytes, waiting_from;
  uint8_t *note;                /* the host's own description of a process */
  uint32_t note_bytes;
  struct replacement *upload;   /* of a WRITE_STREAM that replaces its file at the end */
  int attachment_count;         /* of a process */
  struct attachment *attachment; /* of an ATTACHMENT_STREAM */
};

/* Reads a payload. Reading past its end gives zeros and empty texts. */
struct reader { uint8_t *at, *end; };
uint32_t read_u32(struct reader *);
uint64_t read_u64(struct reader *);
char *read_text(struct reader *);

/* link.c */
extern int link_fd;
uint8_t *begin_frame(size_t bytes);
void end_frame(uint32_t type, uint32_t stream, size_t bytes);
void send_frame(uint32_t type, uint32_t stream, const void *payload, size_t bytes);
void send_number(uint32_t type, uint32_t stream, uint32_t number);
int link_has_room(void);
int link_is_idle(void);
void link_reset(void);
void link_read(void);
void link_write(void);
/* Reads without handling any frame. Returns whether one of this type has arrived, whole or with at
 * least that many bytes of its payload. */
int link_peek(uint32_t type, size_t bytes, struct reader *payload);
void link_handle_peeked(void);

/* streams.c */
extern struct stream *streams;
struct stream *find_stream(uint32_t id);
struct stream *add_stream(uint32_t id, enum kind kind);
void remove_stream(struct stream *);
/* The descriptor that takes the stream's input, or -1. */
int input_of(const struct stream *);
void take_input(struct stream *, const uint8_t *bytes, size_t count);
void write_input(struct stream *);
void read_output(struct stream *, int *fd, uint32_t type, size_t share);
void unblock(int fd);

/* processes.c */
extern struct stream *main_process;
void start_process(uint32_t id, struct reader);
void finish_start(struct stream *);
void list_processes(void);
void leave_host(void);
void note_exit(int pid, int status);
void reap(void);
void tell_ends(void);
void add_work(uint32_t id, int pid, int output);
void power_off(void);

/* late-output.c */
void poll_late_output(struct stream *, int is_read, int *timeout_ms);
int has_reached_limit(const struct stream *, int is_errors);
int is_output_complete(struct stream *);

/* kill.c */
int choose_tag(void);
void set_tag(int tag);
void kill_command(struct stream *);
void note_ended_command(const struct stream *);
void kill_leftovers(uint32_t seen_pid);
void enforce_timeouts(int *timeout_ms);
void advance_timeouts(long host_ms);

/* attachments.c */
const uint8_t *read_key(struct reader *);
/* Returns an error number, or 0. The attachment is removed unless it gets a process in this turn. */
int reserve_attachment(const uint8_t *key);
void attach_to_process(const uint8_t *key, struct stream *process, int has_started_it);
void attach(uint32_t id, struct reader);
void confirm_output(struct stream *, uint64_t to);
void release_attachment(struct reader);
void unlink_attachments(const struct stream *removed);
void note_lost_host(void);
void note_sandbox(const char *machine_id);
struct stream *attached_process(const struct stream *);
void count_input(const struct stream *, size_t bytes);
/* The most bytes for `keep_output`. Reading them into `place`, if it is set, saves a copy. */
size_t attachment_room(const struct stream *process, uint8_t **place);
void keep_output(const struct stream *process, int is_errors, const uint8_t *bytes, size_t count);
/* Returns whether a client may still come for the exit. */
int keep_exit(const struct stream *process, const uint32_t exit[3]);
void serve_attachments(void);
void poll_attachments(int *timeout_ms);

/* container.c */
/* The root of the cgroups, whatever is mounted over it, or -1 outside of a guest. */
extern int cgroup_fd;
/* Returns an error number, or 0. */
int write_at(int folder, const char *name, const char *text);
void read_at(int folder, const char *name, char *text, size_t size);
int limit_container(struct reader);
int find_container(void);
int create_container(void);
int prepare_container(int has_terminal);
int fork_into_container(int is_tool);
int join_container(void);

/* container-init.c */
#define INIT_NAME "docker-init"
void exec_init(int program, char **command, char **environment, int report);
int run_init(char **command);

/* reaper.c */
void prepare_reapers(int count, char **words);
int needs_reaper(int flags);
int fork_below_reaper(void);
int read_outer_pid(void);
void note_reaper_exit(int pid);
void read_reaper_reports(void);

/* accept.c */
void await_connection(uint32_t id, struct reader);
void accept_connection(struct stream *);

/* ports.c */
struct sockaddr;
int connect_socket(int type, uint32_t source, const struct sockaddr *to);
void dial(uint32_t id, struct reader);

/* datagrams.c */
/* The addresses and the port have the byte order of packets. */
struct inbound_route { uint32_t source, destination; };
int start_datagram_relay(uint16_t port, const struct inbound_route *routes, int count);

/* files.c */
void open_file(uint32_t id, struct reader);
/* Returns an error number, or 0. */
int finish_upload(struct replacement *);
void close_upload(struct replacement *);
void file_work(uint32_t id, struct reader);
void watch(uint32_t id, struct reader);

/* root.c */
void prepare_root(const char *folder, const char *drive);
int enter_root(void);
int try_root(void);

/* options.c */
int mount_for_host(struct reader);
int set_limits(struct reader);
int apply_limits(int has_group);

/* helpers.c */
/* The guest's programs can't see the children that are made between these two calls. The first
 * returns the argument of the second, or -1 with `errno`. */
int leave_inner_pids(void);
void return_to_inner_pids(int inner);
int fork_helper(int count, int *descriptors);
int leaves_root_disk(const char *path);
void open_in_helper(uint32_t id, const char *path, int how, int mode, int uid, int gid,
                    uint64_t offset);
void read_report(struct stream *);

/* pipe-relays.c */
void add_relays(struct stream *);
int relays_are_done(struct stream *);

/* networks.c */
enum { MAX_NETWORKS = 8 };
void set_networks(uint32_t id, struct reader);
void take_packet(const uint8_t *packet, size_t bytes);
int poll_networks(struct pollfd *);
void serve_networks(const struct pollfd *);

/* addresses.c: addresses have the byte order of packets. */
#define CARD "eth0"
/* Learns the guest's range from the address that the init script has given the card. */
void read_own_subnet(void);
/* Takes a number, as the daemon sends it. Moves an address of the default range into the guest's. */
uint32_t in_own_subnet(uint32_t address);
uint32_t first_address(void);
/* Routes the subnet through the tunnel. Returns an error number, or 0. */
int set_card_address(uint32_t own, uint32_t mask, const char *tunnel);
void reset_card_address(uint32_t own);
/* `device` is the interface that has `own`, or 0. Returns an error number, or 0. */
int add_local_route(uint32_t address, uint32_t own, int device);

/* name-files.c */
/* A table that is not empty starts the name server. Returns an error number, or 0. */
int set_names(const char *hosts, const char *table);
/* Call it when the host has replaced a file of the guest's identity. */
void restore_names(const char *file);

/* folders.c */
enum { MAX_FOLDERS = 64 };   /* 32 of clients, and 32 paths of served volumes */
extern int folder_count;
void attach_folder(uint32_t id, struct reader);
void take_response(uint32_t id, const uint8_t *response, size_t bytes);
int poll_folders(struct pollfd *, int *timeout_ms);
void serve_folders(const struct pollfd *);
void close_folders(void);

/* folder-notices.c */
void pass_notices(int from, int device, int proc, const char *path);

/* folder-mount.c */
enum { IS_FILE = 1, IS_READ_ONLY = 2, IS_VOLUME = 4, CHECKS_PERMISSIONS = 8, HAS_SUBPATH = 16 };
int leads_to_mount(const char *name);
int mount_folder(struct reader, int device, int report, int notices, uint64_t *mount_device);

/* export.c */
void export_folder(uint32_t id, struct reader);
void stop_exports(void);

/* host-locks.c */
int hold_host_locks(const char *access);

/* size.c */
int write_text(const char *path, const char *text);
int set_size(struct reader);

/* hold.c */
void request_hold(uint32_t id, struct reader);
void cancel_hold(void);
void serve_hold(void);

/* reseed.c */
/* A payload of RENEW has its time and entropy within RENEW_ENTROPY_END bytes. */
enum { MAX_ENTROPY_BYTES = 256, RENEW_ENTROPY_END = 20 + MAX_ENTROPY_BYTES };
void open_random(void);
/* Reads a payload of RENEW up to the end of its entropy. */
void reseed(struct reader *);
void renew(struct reader);
void tell_time(uint32_t id);
void adjust_clock(struct reader);

/* log.c */
extern int log_fd, kernel_fd;
void log_begin(int fd);
void log_seek(uint64_t from);
void log_read(void);
enum log_source { FROM_OUTPUT, FROM_ERRORS, FROM_KERNEL };
extern int log_blocks;
void log_add(enum log_source, const uint8_t *bytes, size_t count);
void log_read_kernel(void);
void log_send(void);
int log_wants_more(void);
int log_is_told(void);
void log_taken(uint64_t to);

/* main.c */
/* Whether it has a port of its own, and is process 1 there. */
extern int is_in_guest, is_init;
extern int host_is_there, tools_fd, identity_fd;
/* The /proc of the agent's own process namespace, or -1 outside of a guest. */
extern int proc_fd;
long now_ms(void);
size_t share_of_turn(int ready);
/* `timeout_ms` is for poll, where -1 means none. */
void shorten_timeout(int *timeout_ms, long to_ms);
void host_arrived(void);
void host_left(void);
void handle_frame(uint32_t type, uint32_t stream, uint8_t *payload, uint32_t bytes);

#endif
