/** Counts requests for a sandbox's processes and files as its use, which an idle timeout awaits. */
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { routePolicy, targetParam } from "../kit/route-table.ts";

/** Runs on the node that has the sandbox, after the caller was checked. */
export function noteSandboxUse({ guests }: Pick<RouteDeps, "guests">, c: AppContext): void {
  if (routePolicy(c).inside !== "guest") return;
  // The page's requests have no connection of their own, and count as a use of one moment.
  guests?.noteUse(c.get("sandboxId") ?? targetParam(c), c.env?.outgoing);
}
