/** What the clients and the daemon agree on for attachments to processes. */

export const ATTACHMENT = {
  /** Input that a client may send beyond what `input_taken` has confirmed. */
  inputWindowBytes: 1_048_576,
  /** A client confirms output at least this often, because the guest keeps only so much. */
  confirmBytes: 131_072,
  confirmEvents: 256,
  /** A process waits this long for a client that has lost its connection (attachments.c). */
  reconnectMs: 120_000,
} as const;

/** The `reason` of an error that says nothing about the command, which may run. */
export const INTERRUPTED = "interrupted";
/** The `reason` of an error about a guest that hangs. A new connection would hang too. */
export const UNRESPONSIVE = "unresponsive";
