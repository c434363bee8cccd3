/** Cuts off a response, such as a terminal or an event stream, when the caller's token ends. */
import type { AppContext, AppDeps } from "../kit/ports.ts";
import type { Revocations } from "../kit/revocations.ts";

export function endWithToken(revocations: Revocations, c: AppContext, ui: AppDeps["ui"]): void {
  const response = c.env?.outgoing;
  // For a forwarded request the first node does this, and may know a new token before this node.
  if (response !== undefined && c.get("via") === undefined) {
    const cookies = c.req.path.startsWith("/ui/") ? c.req.header("cookie") : undefined;
    const visitor = cookies === undefined ? undefined : ui?.findVisitor?.(cookies);
    revocations.watch(visitor ?? c.get("caller"), response);
  }
}
