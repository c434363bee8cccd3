/** What the clients and the daemon agree on for attachments to processes. */

export const ATTACHMENT = {
  /** Input that a client may send beyond what `input_taken` has confirmed. */
  inputWindowBytes: 1_048_576,
  /** A client confirms output at least this often, because the guest keeps only so much. */
  confirmBytes: 131_072,
  confirmEvents: 256,
  /**
   * A client that has lost its connection tries this long, so whatever waits for that client must
   * wait as long. The agent's copy is RECONNECT_MS in protocol.h.
   */
  reconnectMs: 120_000,
} as const;

/** After this time no client returns, even if it has noticed the loss long after the node. */
export const CLIENT_GONE_MS = 2 * ATTACHMENT.reconnectMs;

/** The `reason` of an error that says nothing about the command, which may run. */
export const INTERRUPTED = "interrupted";
/** The `reason` of an error about a guest that hangs. A new connection would hang too. */
export const UNRESPONSIVE = "unresponsive";
