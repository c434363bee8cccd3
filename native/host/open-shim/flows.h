/* As `socket`, for IPv4 and IPv6. Streams get half of the descriptors, and datagrams an eighth. */
__attribute__((visibility("hidden"))) int open_flow(int domain, int type, int protocol);
