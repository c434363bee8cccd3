/** Cuts off a response, such as a terminal or an event stream, when the caller's token ends. */
import type { AppMiddleware } from "../kit/ports.ts";
import type { Revocations } from "../kit/revocations.ts";

export const endWithToken =
  (revocations: Revocations): AppMiddleware =>
  (c, next) => {
    const response = c.env?.outgoing;
    // For a forwarded request the first node does this, and may know a new token before this node.
    if (response !== undefined && c.get("via") === undefined) {
      revocations.watch(c.get("caller"), response);
    }
    return next();
  };
