/* What the launcher passes to the shim. */
#define PRIVATE_FILE_VARIABLE "TEMPLATECENTER_PRIVATE_FILE"

/* Set when a memory layer is passed: its plan, and from the next descriptor on its packs. */
#define LAYER_VARIABLE "TEMPLATECENTER_LAYER"
#define PLAN_FD 14
#define MAX_PACKS 8

/* Set when DISK_FD is a listener for the disk server. QEMU connects to DISK_ADDRESS to get that. */
#define DISK_VARIABLE "TEMPLATECENTER_DISK"
#define DISK_FD (PLAN_FD + 1 + MAX_PACKS)
#define DISK_ADDRESS "/dev/null/disk"

/* Set when OWN_MONITOR_FD is connected to one of QEMU's monitors. */
#define MONITOR_VARIABLE "TEMPLATECENTER_MONITOR"
#define OWN_MONITOR_FD (DISK_FD + 1)

/* The folder with the MACs of disk layers. */
#define MACS_VARIABLE "TEMPLATECENTER_LAYER_MACS"
