/**
 * The inventory: what every member knows about the sandboxes and volumes of each node, also while
 * that node is down. Each sandbox and volume is one small fact of its node.
 *
 * The facts have the kind `refs`, with a count of 0 and an id that no template has, so they keep
 * no template from being deleted.
 */
import { z } from "zod";
import { managingClientSchema } from "../access/managing-client.ts";
import { readOwner } from "../access/owner-labels.ts";
import { stringMapSchema } from "../base/schema-fields.ts";
import type { RefsFact } from "../cluster/cluster.ts";
import { sandboxEndSchema } from "../guest/commands/end-reason.ts";
import { mainStateSchema } from "../guest/commands/main-command.ts";
import { mountSchema } from "../guest/volumes/mount.ts";
import { volumeSnapshotSchema, type VolumeInfo } from "../guest/volumes/volume.ts";
import { expirySchema, type Expiry } from "./expiry.ts";
import { SANDBOX_STATUSES, sandboxSchema, type SandboxInfo } from "./sandbox.ts";
import { listNeededVolumes } from "./volume-needs.ts";

/** Start of the ids of these facts. A number follows, which the node reuses for later objects. */
export const INVENTORY_PREFIX = "inventory/";
export const isInventoryId = (factId: string): boolean => factId.startsWith(INVENTORY_PREFIX);

/** Longer labels stay on the sandbox's node, so that the facts stay small. */
const MAX_LABEL_CHARACTERS = 256;
/** Compose finds its containers by their labels, also those of a node that is down. */
const MAX_OWNED_LABEL_CHARACTERS = 4_096;

const sandboxFields = z.object({
  sandbox_id: z.string(),
  name: z.string().optional(),
  project: z.string().optional(),
  template_id: z.string(),
  variant_of: z.string().optional(),
  snapshot_id: z.string().optional(),
  // A sandbox with a status that this node does not know still has its id and name.
  status: z.enum(SANDBOX_STATUSES).catch("RUNNING"),
  created_at: z.string(),
  started_by: z.string().optional(),
  token_id: z.string().optional(),
  cpu_count: z.number().int().optional(),
  memory_mib: z.number().int().optional(),
  labels: stringMapSchema.optional(),
  owner: managingClientSchema.optional(),
  purpose: z.string().optional(),
  end: sandboxEndSchema.optional().catch(undefined),
  main: mainStateSchema.optional().catch(undefined),
  move_count: z.number().int().optional(),
  durable: z.boolean().optional(),
  delete_when: sandboxSchema.shape.delete_when.catch(undefined),
  mounts: z.array(mountSchema).optional().catch(undefined),
  /** Absent if there are none. */
  needed_volumes: z.array(z.object({ name: z.string(), shared: z.boolean() })).optional(),
  /** Absent if no timeout deletes the sandbox. */
  expiry: expirySchema.optional().catch(undefined),
  /** With the status DELETED: the sandbox has not ended, but left for this node. */
  moved_to: z.string().optional(),
});

const volumeFields = z.object({
  name: z.string(),
  project: z.string().optional(),
  size_bytes: z.number().nonnegative(),
  created_at: z.string(),
  created_by: z.string().optional(),
  owner: managingClientSchema.optional(),
  allows_inner_volumes: z.boolean().optional(),
  move_count: z.number().int().optional(),
  copies: z.number().int().optional(),
  snapshots: z.array(z.object(volumeSnapshotSchema.shape).omit({ created_by: true })).optional(),
});

export type SandboxSummary = Readonly<z.infer<typeof sandboxFields> & { node_id: string }>;
export type VolumeSummary = Readonly<z.infer<typeof volumeFields> & { node_id: string }>;
export type InventoryItem = SandboxSummary | VolumeSummary;

export const sandboxSummarySchema = sandboxFields.extend({ node_id: z.string() });
export const inventoryItemSchema = z.union([
  sandboxSummarySchema,
  volumeFields.extend({ node_id: z.string() }),
]);

export const isSandboxSummary = (item: InventoryItem): item is SandboxSummary =>
  "sandbox_id" in item;

/** An object may have its owner only in its labels, which a summary may lack. */
function ownerField(object: Pick<VolumeInfo, "owner" | "labels">) {
  const owner = readOwner(object);
  return owner && { owner };
}

/** The fields that a summary has as the sandbox has them. Parsing each event would cost more. */
const COPIED_FIELDS = sandboxFields
  .omit({ labels: true, needed_volumes: true, expiry: true })
  .keyof().options;

export function summarizeSandbox(info: SandboxInfo, expiry?: Expiry): SandboxSummary {
  const summary: Record<string, unknown> = {};
  for (const field of COPIED_FIELDS) if (info[field] !== undefined) summary[field] = info[field];
  let characters = 0;
  for (const [key, value] of Object.entries(info.labels)) characters += key.length + value.length;
  const owner = readOwner(info);
  const limit = owner === undefined ? MAX_LABEL_CHARACTERS : MAX_OWNED_LABEL_CHARACTERS;
  if (characters > 0 && characters <= limit) summary["labels"] = info.labels;
  const needed = listNeededVolumes(info);
  if (needed.length > 0) summary["needed_volumes"] = needed;
  if (owner !== undefined) summary["owner"] = owner;
  if (expiry !== undefined) summary["expiry"] = expiry;
  summary["node_id"] = info.node_id;
  return summary as SandboxSummary;
}

export const summarizeVolume = (
  volume: z.input<typeof volumeFields> & Pick<VolumeInfo, "labels">,
  nodeId: string,
): VolumeSummary =>
  Object.assign(volumeFields.parse(volume), ownerField(volume), { node_id: nodeId });

export function toInventoryFact(item: InventoryItem): RefsFact {
  // The fact's owner is the node.
  const { node_id: _owner, ...fields } = item;
  const kind = isSandboxSummary(item) ? "sandbox" : "volume";
  return { template_id: "", count: 0, sandboxes: [], [kind]: fields };
}

/** Returns undefined for a fact about a kind of object that this node does not know. */
export function readInventoryFact(fact: RefsFact, nodeId: string): InventoryItem | undefined {
  const { data } =
    "sandbox" in fact
      ? sandboxFields.safeParse(fact["sandbox"])
      : volumeFields.safeParse(fact["volume"]);
  return data && Object.assign(data, { node_id: nodeId });
}

/** Describes a sandbox as far as other nodes know it: without ports, timings and long labels. */
export const toSandboxInfo = ({
  needed_volumes: _needed,
  expiry: _expiry,
  ...summary
}: SandboxSummary): SandboxInfo => ({
  ...summary,
  ports: {},
  labels: summary.labels ?? {},
  timings: {},
});

/** Describes a volume of a node that does not respond. Its use is not known. */
export const toUnreachableVolume = (summary: VolumeSummary): VolumeInfo => ({
  ...summary,
  used_bytes: 0,
  used_by: [],
  unreachable: true,
});
