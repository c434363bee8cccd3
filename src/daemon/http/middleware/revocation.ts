/** Cuts off a response, such as a terminal or an event stream, when the caller's token ends. */
import type { AppContext } from "../kit/ports.ts";
import type { Revocations } from "../kit/revocations.ts";

export function endWithToken(revocations: Revocations, c: AppContext): void {
  const response = c.env?.outgoing;
  // For a forwarded request the first node does this, and may know a new token before this node.
  if (response !== undefined && c.get("via") === undefined) {
    revocations.watch(c.get("caller"), response);
  }
}
