/** Cuts off a response, such as a terminal or an event stream, when the caller's token ends. */
import type { AppContext, AppDeps } from "../kit/ports.ts";
import type { Revocations } from "../kit/revocations.ts";

export function endWithToken(revocations: Revocations, c: AppContext, ui: AppDeps["ui"]): void {
  const response = c.env?.outgoing;
  if (response === undefined) return;
  const cookies = c.req.path.startsWith("/ui/") ? c.req.header("cookie") : undefined;
  // Only this node knows its page's sessions.
  const visitor = cookies === undefined ? undefined : ui?.findVisitor?.(cookies);
  if (visitor !== undefined) revocations.watch(visitor, response);
  // For a forwarded request the first node does this, and may know a new token before this node.
  else if (c.get("via") === undefined) revocations.watch(c.get("caller"), response);
}
