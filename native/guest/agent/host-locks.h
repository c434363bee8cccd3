#ifndef HOST_LOCKS_H
#define HOST_LOCKS_H

int hold_host_locks(const char *access);

#endif
