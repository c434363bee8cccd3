/* The type of service by which the network filter recognizes the listener of a sandbox's port: a
 * code point that RFC 2474 leaves to local use. It has no effect on the loopback. */
enum { PORT_MARK = 0x1c };
