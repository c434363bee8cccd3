/** The host's part of `native/guest/agent/session-protocol.h`. */
export const FUSE_SESSION = {
  openOpcode: 4000,
  checkOpenOpcode: 4001,
  destroyOpcode: 38,
  /** Positions in a request. */
  flagsAt: 36,
  keyAt: 40,
  keyBytes: 8,
  openBytes: 72,
  flags: { takesHostInodes: 0x800, holdsLocks: 0x1000, isMapped: 0x2000, endsClaims: 0x4000 },
  /** The id of the response after which the agent opens its session again. */
  connectionEnded: 2n ** 64n - 2n,
} as const;

/** Returns the requests that end a session and release its locks, on any connection. */
export function toSessionEnd(key: Uint8Array): Uint8Array {
  const { openOpcode, destroyOpcode, openBytes, keyAt, keyBytes } = FUSE_SESSION;
  const bytes = new Uint8Array(openBytes + keyAt);
  const view = new DataView(bytes.buffer);
  view.setUint32(0, openBytes, true);
  view.setUint32(4, openOpcode, true);
  bytes.set(key.subarray(0, keyBytes), keyAt);
  view.setUint32(openBytes, keyAt, true);
  view.setUint32(openBytes + 4, destroyOpcode, true);
  return bytes;
}
