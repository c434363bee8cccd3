/** Decides which members keep a network from being deleted. */
import {
  AppError,
  type CallContext,
  type NetworkMember,
  type NetworkRecord,
  type SandboxInfo,
  isMainRunning,
  mayWorkIn,
} from "../../../domain/index.ts";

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
