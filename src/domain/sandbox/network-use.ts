/** Decides which members an operation on a network changes, and which prevent its deletion. */
import type { CallContext } from "../access/call-context.ts";
import { mayWorkIn } from "../access/roles.ts";
import { AppError } from "../base/errors.ts";
import type { NetworkMember, NetworkRecord } from "../guest/network/private-network.ts";
import { isMainRunning } from "./main-state.ts";
import type { SandboxInfo } from "./sandbox.ts";

const MAX_NAMED = 10;

/**
 * @param removable the sandboxes that may lose the network unless their command runs
 * @throws AppError network_in_use, also for a member whose state is not known
 */
export function assertNetworkUnused(
  network: NetworkRecord,
  removable: readonly SandboxInfo[],
  { caller }: Pick<CallContext, "caller">,
): void {
  const describeUser = ({ sandbox_id, created_at, name = sandbox_id }: NetworkMember) => {
    const sandbox = removable.find(
      (info) => info.sandbox_id === sandbox_id && info.created_at === created_at,
    );
    if (sandbox === undefined) return name;
    if (sandbox.unreachable === true) return `${name} (node ${sandbox.node_id} does not respond)`;
    const isActive = sandbox.status === "STARTING" || isMainRunning(sandbox);
    return isActive || (caller !== undefined && !mayWorkIn(caller, sandbox)) ? name : [];
  };
  const users = network.members.flatMap(describeUser).slice(0, MAX_NAMED);
  if (users.length === 0) return;
  const what = `network ${network.name} still has sandboxes: ${users.join(", ")}`;
  throw new AppError("network_in_use", what);
}

/** Reports whether the operation works on the member. The other members stay as they are. */
export const isAffectedBy = (
  operation: "pause" | "resume" | "fork",
  { status }: { readonly status: string },
): boolean =>
  operation === "resume" ? status === "PAUSED" : status === "RUNNING" || status === "STARTING";
