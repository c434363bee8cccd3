/** Small operations on the proxy's connections. */
import type { Duplex } from "node:stream";

/** Its `close` follows, on which all cleaning up depends. */
export const ignoreError = (): void => undefined;

/** Passes bytes and ends both ways. A side that breaks off destroys the other. */
export function splice(
  guest: Duplex,
  server: Duplex,
  toGuest?: { input: Duplex; output: Duplex },
): void {
  for (const [from, to] of [
    [guest, server],
    [server, guest],
  ] as const) {
    const onClose = () => (from.readableEnded && from.writableFinished) || to.destroy();
    if (from.destroyed) onClose();
    else from.on("error", ignoreError).once("close", onClose);
  }
  guest.pipe(server);
  server.pipe(toGuest?.input ?? guest);
  toGuest?.output.pipe(guest);
}
