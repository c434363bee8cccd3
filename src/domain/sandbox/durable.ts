/** Decides whether a new sandbox is durable, and what a durable one may not do. */
import { z } from "zod";
import { qualifiedName } from "../access/ownership.ts";
import { getArchitecture, runsArchitecture } from "../base/architectures.ts";
import { durableFields, type DurableSetting } from "../base/durable-setting.ts";
import { AppError } from "../base/errors.ts";
import { listVolumeNames } from "../guest/volumes/mount.ts";
import type { NodeFact } from "../node/node-fact.ts";
import { inScope } from "../template/resolve.ts";
import type { SandboxInfo } from "./sandbox.ts";

type Start = DurableSetting & Pick<SandboxInfo, "delete_when">;

/**
 * A default gives way where it cannot apply.
 * @throws AppError invalid_request
 */
export function chooseDurability(
  request: Start,
  defaults: DurableSetting | undefined,
): Pick<SandboxInfo, "durable" | "checkpoint_every_s"> {
  const asksCheckpoints = (request.checkpoint_every_s ?? 0) > 0;
  const refuse = (what: string): never => {
    throw new AppError("invalid_request", what);
  };
  if (asksCheckpoints && request.durable === false) {
    refuse("checkpoint_every_s is for durable sandboxes, and this one is not durable");
  }

  if (request.delete_when === "detached") {
    if (!asksCheckpoints && request.durable !== true) return {};
    refuse("a sandbox that ends with its client's connection cannot be durable");
  }
  const { durable, checkpoint_every_s: seconds = 0 } = durableFields(request, defaults);
  if (durable !== true && !asksCheckpoints) return {};
  return seconds > 0 ? { durable: true, checkpoint_every_s: seconds } : { durable: true };
}

/**
 * A durable sandbox takes its volumes to another node, so no other sandbox may depend on them.
 * Sandboxes with `mounts` are exempt among each other, because they are served from any node.
 * @param others the node's sandboxes
 * @throws AppError volume_in_use
 */
export function assertNoDurableSharing(info: SandboxInfo, others: readonly SandboxInfo[]): void {
  const needed = info.purpose === undefined ? listVolumeNames(info) : [];
  for (const other of needed.length === 0 ? [] : others) {
    if (other.purpose !== undefined || (info.mounts && other.mounts)) continue;
    const { sandbox_id, status, project, durable } = other;
    if (sandbox_id === info.sandbox_id || status === "STOPPED" || project !== info.project)
      continue;
    const shared = listVolumeNames(other).find((name) => needed.includes(name));
    if (shared === undefined || (durable !== true && info.durable !== true)) continue;
    const what = `sandbox ${sandbox_id} has the volume ${qualifiedName(project, shared)}, and durable sandboxes share none`;
    throw new AppError("volume_in_use", what, { meta: { sandbox_id } });
  }
}

/**
 * Explains why the sandbox could not continue on another node, if its template's nodes or its node
 * labels exclude all others. A node that is down or drained counts, because that passes.
 * @param scope see `templateScope`
 */
export function whyBoundToNode(
  sandbox: Pick<SandboxInfo, "node_id" | "template_id" | "node_labels" | "architecture">,
  scope: readonly string[],
  listNodes: () => readonly Pick<NodeFact, "node_id" | "node_ip" | "labels" | "architectures">[],
): string | undefined {
  const { node_id, template_id } = sandbox;
  const labels = Object.entries(sandbox.node_labels ?? {});
  const architecture = getArchitecture(sandbox);
  const members = listNodes().filter((node) => node.node_id !== node_id);
  const able = members.filter((node) => runsArchitecture(node, architecture));
  if (members.length > 0 && able.length === 0) return `no other node runs ${architecture} guests`;
  if (scope.length === 0 && labels.length === 0) return undefined;
  const others = able.filter((node) => inScope(node, scope));
  if (others.length === 0 && scope.length > 0) {
    const redo = `templatecenter tpl redo ${template_id} --node NODE`;
    return `its template is limited to ${node_id} (\`${redo}\` adds a node)`;
  }
  const fits = others.some((node) => labels.every(([key, value]) => node.labels?.[key] === value));
  if (fits) return undefined;
  const wanted = labels.map(([key, value]) => `${key}=${value}`).join(", ");
  return `no other node${scope.length === 0 ? "" : " of its template"} has the labels ${wanted}`;
}

export const recoverRequestSchema = z.strictObject({
  accept_data_loss: z
    .boolean()
    .optional()
    .describe(
      "also recovers from an outdated checkpoint, which loses all later changes; make sure " +
        "that the old node is off",
    ),
});
export type RecoverRequest = z.infer<typeof recoverRequestSchema>;

export const recoveredSandboxSchema = z.object({
  sandbox_id: z.string(),
  node_id: z.string().describe("the sandbox's new node"),
  checkpoint_at: z.string().describe("when the checkpoint was taken"),
  checkpoint_age_s: z.number(),
});
export type RecoveredSandbox = z.infer<typeof recoveredSandboxSchema>;
