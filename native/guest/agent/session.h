/* The server's side of a session. Each session is a process: in the guest that has a volume's disk,
 * or beside the client that serves a host folder. Functions return 0, or else set `errno`. */
#ifndef SESSION_H
#define SESSION_H

#include "payload.h"
#include "session-protocol.h"

/* The process's descriptors. STOP becomes readable before a guest gives its disks up. */
enum { CONNECTION, PROC, STOP };

/* session.c */
struct server {
  uint64_t device;              /* of a volume; 0 for a host folder */
  int is_read_only;
  /* Responds to `request`, by advancing `out`. */
  int (*serve)(struct reader body);
  /* Null for a host folder, whose client has the open files. */
  int (*has_open_files)(void);
};
extern struct server server;
extern struct session session;
extern struct fuse_request request;
extern uint8_t *out;
int bind_name(const char *kind, uint64_t device, uint64_t number);
int is_name_bound(const char *kind, uint64_t device, uint64_t number);
int listen_for_session(void);
void run_session(int is_connected);

/* A lock or a mapping, as it is stored. */
enum claim_kind { RANGE_CLAIM, FLOCK_CLAIM, MAPPING_CLAIM };
struct claim { uint64_t node, handle, owner, start, end; uint32_t type, kind; };

/* session-locks.c. `place` is a descriptor of the file with O_PATH. */
int reopen(int place, int how);
int serve_lock(int place, struct reader body);
void serve_close(struct reader body);
int restore_lock(int place, const struct claim *);
void exclude_host_programs(int place, uint64_t node);
int list_locks(struct claim *, int most);
int has_locks(void);
void release_locks(void);

/* session-mappings.c */
int reserve_mapping(int place, uint64_t node, uint64_t handle);
int begin_mapping(int place, uint64_t node, uint64_t handle);
int is_mapped_here(uint64_t node);
int is_mapped_elsewhere(int place, uint64_t node);
int list_mappings(struct claim *, int most);
void release_mapping(uint64_t node, uint64_t handle);
void release_mappings(void);

/* session-record.c */
void remember_change(uint64_t result);
int recall_change(uint64_t *result);
void keep_changes(unsigned count);
void save_session(int with_claims);
void load_session(uint64_t last_unique);
void delete_record(void);
int has_records(const char *path);
void restore_sessions(void);

/* export.c */
extern int volume, mount_count;
int open_node(uint64_t node, int how);

#endif
