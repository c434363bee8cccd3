/** Decides what a record of a backup becomes in the cluster that restores it. Pure. */
import type { AccessToken } from "../access/access-token.ts";
import { withoutFields } from "../base/fields.ts";
import type { NetworkMember, NetworkRecord } from "../guest/network/private-network.ts";
import { hasRestartPolicy } from "../sandbox/restart-policy.ts";
import type { SandboxInfo } from "../sandbox/sandbox.ts";
import { toSandboxModel, transition } from "../sandbox/state.ts";
import type { NodeFact } from "../node/node-fact.ts";
import { inScope } from "../template/resolve.ts";
import { AWAITS_RESTORE, awaitsRestore, type TemplateRecord } from "../records/template-schema.ts";
import type { ArtifactRecord } from "../records/artifact-schema.ts";
import type { TagRecord } from "../records/tag.ts";
import type { Outbox } from "../webhook/webhook-outbox.ts";

export const NOT_IN_BACKUP =
  "its files were not in the backup: restore one with files (--merge), or let a node join that has them";

export const FETCHED_FROM_BUCKET = "its files are being fetched from the bucket";

/** Reports whether a restore should rebuild the template: it had not failed before the backup. */
export const needsRebuild = (template: TemplateRecord): boolean =>
  (template.deletion?.from_status ?? template.status) !== "FAILED" || awaitsRestore(template);

/** Reports whether the template is limited to nodes of which this cluster has none. */
export const isOutOfScope = (template: TemplateRecord, nodes: readonly NodeFact[]): boolean =>
  template.kind === "template" &&
  !nodes.some((node) => inScope(node, template.distribution_scope ?? []));

/** Drops what referred to the previous cluster's nodes, leaders and work in progress. */
export function restoredTemplate(
  saved: TemplateRecord,
  nodes: readonly NodeFact[],
): TemplateRecord {
  const { epoch: _epoch, deletion: _deletion, frozen: _frozen, ...rest } = saved;
  const { generations: _requested, retention_notice: _notice, ...kept } = rest;
  const { distribution_scope: _scope, ...request } = saved.request;
  const waits = saved.kind === "template" ? AWAITS_RESTORE : NOT_IN_BACKUP;
  return {
    ...kept,
    ...(isOutOfScope(saved, nodes) ? { distribution_scope: [], request } : {}),
    desired_nodes: [],
    status: "FAILED",
    last_error: needsRebuild(saved) ? waits : saved.last_error,
  };
}

/** Gives the record without bytes. A build, a file of the backup or a holder makes it READY. */
export function restoredArtifact(saved: ArtifactRecord): ArtifactRecord {
  const { builder: _builder, built_on: _node, cleaned_by: _cleaned, ...rest } = saved;
  const { unreferenced_at: _since, contested: _contested, ...kept } = rest;
  return { ...kept, status: "FAILED", last_error: "restored from a backup without its file" };
}

/** Gives the saved tag if there is none here, or if it has moved on from where this one is. */
export function restoredTag(saved: TagRecord, here: TagRecord | undefined): TagRecord | undefined {
  const last = here?.history.at(-1)?.change_id;
  const isLater = saved.history.slice(0, -1).some(({ change_id }) => change_id === last);
  return here === undefined || isLater ? saved : undefined;
}

/** Gives the saved token if it may be added, or if it revokes the one here. */
export function restoredToken(
  saved: AccessToken,
  here: AccessToken | undefined,
  mayAdd: boolean,
): AccessToken | undefined {
  if (here === undefined) return mayAdd ? saved : undefined;
  return saved.revoked_at !== undefined && here.revoked_at === undefined ? saved : undefined;
}

/** These describe the former node, or would start or delete the sandbox without a request. */
const FORMER_FIELDS = [
  ...(["moved_from", "move_count", "checkpoint", "note", "warning", "lease", "wanted"] as const),
  ...(["shutdown_pause", "memory_wait", "end_at", "requested_end_at", "idle_end_at"] as const),
  "paused_until",
] as const;

interface SandboxRestore {
  readonly nodeId: string;
  readonly takenAt: string;
  readonly nowMs: number;
  readonly withoutMemory: boolean;
}

/** Gives a sandbox that rests, because only its user may decide that it repeats work. */
export function restoredSandbox(
  saved: SandboxInfo,
  { nodeId, takenAt, nowMs, withoutMemory }: SandboxRestore,
): SandboxInfo {
  const at = new Date(nowMs).toISOString();
  let model = toSandboxModel(saved);
  if (withoutMemory) {
    const end = {
      reason: "node_lost",
      detail: "restored without its memory",
      at: takenAt,
    } as const;
    model = transition(model, { type: "exit", end }, Date.parse(takenAt));
  } else if (saved.status === "RUNNING") {
    model = transition(model, { type: "pause" }, Date.parse(takenAt));
  }
  const { info } = model;
  return {
    ...withoutFields(info, ...FORMER_FIELDS),
    node_id: nodeId,
    // The cluster may remember the owner of the saved sandbox, which it knows by its creation.
    created_at: at,
    // The limits on the time that a sandbox may rest count from now.
    recovered: { at, checkpoint_at: takenAt, may_lack_work: true },
    ...(info.status === "PAUSED" && { paused_at: at }),
    ...(info.status === "STOPPED" && hasRestartPolicy(info) && { stop_requested: true }),
  };
}

/** Gives a restored sandbox its place in a network. Undefined if another member has its address. */
export function restoredNetwork(
  here: NetworkRecord,
  saved: NetworkMember,
  { sandbox_id, created_at, node_id }: SandboxInfo,
): NetworkRecord | undefined {
  const others = here.members.filter((member) => member.sandbox_id !== sandbox_id);
  if (others.some(({ address }) => address === saved.address)) return undefined;
  const member = { ...withoutFields(saved, "move_count"), created_at, node_id };
  return { ...here, members: [...others, member] };
}

/** A restored template counts its versions anew, so its outbox forgets the last version. */
export const restoredOutbox = (saved: Outbox): Outbox => ({ ...saved, version: 0 });
