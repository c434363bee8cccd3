/* What differs between the system calls of the hosts' architectures. */
#ifndef ARCHITECTURE_H
#define ARCHITECTURE_H
#include <sys/syscall.h>

#if defined __x86_64__
#define AUDIT_MACHINE 0xc000003eu
/* The call behind musl's `poll`. */
#define POLL_CALL SYS_poll
/* Newer architectures have only the successors of these calls, such as openat and clone. */
#define WITH_LEGACY_CALLS(...) __VA_ARGS__

#elif defined __aarch64__
#define AUDIT_MACHINE 0xc00000b7u
#define POLL_CALL SYS_ppoll
#define WITH_LEGACY_CALLS(...)

#else
#error "this architecture is not described"
#endif
#endif
