/**
 * Decides whether a caller may use the sandbox in a route's path, whether that is running, paused,
 * stopped or deleted. It runs after forwarding, on the node that has the sandbox.
 */
import { assertMayWorkIn } from "../../../domain/index.ts";
import type { AppContext, RouteDeps } from "../kit/ports.ts";
import { routePolicy, targetParam } from "../kit/route-table.ts";

/**
 * The handler then gets the id of the sandbox that was checked, because a name may pass to another
 * sandbox, and means another one in each project.
 * @throws AppError sandbox_not_found, also for that of another project; forbidden
 */
export function checkOwnership(
  { servicesFor }: Pick<RouteDeps, "servicesFor">,
  c: AppContext,
): void {
  const { target, ownership, deletesTarget = false } = routePolicy(c);
  const caller = c.get("caller");
  const needsOwner = caller.role === "use" && ownership === "sandbox";
  if (target !== "sandbox" || (!needsOwner && caller.project === undefined)) return;
  const { sandboxes } = servicesFor(caller);
  const sandbox = sandboxes.get(targetParam(c), { all: true, unreachable: deletesTarget });
  assertMayWorkIn(caller, sandbox);
  c.set("sandboxId", sandbox.sandbox_id);
}
