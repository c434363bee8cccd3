/* What the launcher passes to the shim. */
#define PRIVATE_FILE_VARIABLE "TEMPLATECENTER_PRIVATE_FILE"
#define RESOLVER_FILE "/etc/resolv.conf"
#define RESOLVER_FD 9
