/** Starts containers on nodes that have the daemon or the guest files of an earlier release. */
import { supportsMounts } from "../cluster/releases.ts";
import type { NodeFact } from "../node/node-fact.ts";
import type { RunSandboxRequest } from "./sandbox-requests.ts";
import type { SandboxInfo } from "./sandbox.ts";

/** A node with 0.3.0 refuses these options, which came with `mounts`, and runs the command as then. */
export function adaptContainerToNode(
  request: RunSandboxRequest,
  node: Pick<NodeFact, "features"> | undefined,
): RunSandboxRequest {
  if (node === undefined || supportsMounts(node)) return request;
  const { delete_after_s: _deletion, ...known } = request;
  if (request.guest === undefined) return known;
  const {
    container: _container,
    log_bytes: _bytes,
    log_blocking: _blocking,
    domain_name,
    ...guest
  } = request.guest;
  if (domain_name !== undefined)
    guest.sysctls = { "kernel.domainname": domain_name, ...guest.sysctls };
  return { ...known, guest };
}

/** Adds a warning to a new sandbox whose node has ignored some of its options. */
export function withIgnoredOptions(
  sandbox: SandboxInfo,
  { guest = {}, delete_after_s }: RunSandboxRequest,
  node: (Pick<NodeFact, "features"> & { readonly hasEarlierAgent: boolean }) | undefined,
): SandboxInfo {
  const isUpgraded = supportsMounts(node);
  if (node === undefined || (isUpgraded && !node.hasEarlierAgent)) return sandbox;
  const effects = [
    guest.container && "the command is not process 1",
    guest.container && "clients of published ports may count as local",
    guest.container && "UDP ports are not served",
    !isUpgraded && guest.log_bytes && "the log keeps 2 MiB",
    !isUpgraded && delete_after_s && "it is not deleted while it is paused",
    guest.log_blocking && "output does not wait for the daemon",
  ].filter(Boolean);
  if (effects.length === 0) return sandbox;
  const [cause, advice] = isUpgraded
    ? ["has the guest files of an earlier release", "run `guest install` there"]
    : ["runs 0.3.0", "upgrade the node"];
  const text = `node ${sandbox.node_id} ${cause} (${effects.join(", ")}): ${advice}, and create the sandbox again`;
  return { ...sandbox, warning: [sandbox.warning ?? [], text].flat().join("; ") };
}
