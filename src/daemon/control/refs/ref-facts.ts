/** Reads what the members have published about the use of a template or snapshot. */
import { originSnapshotId, type RefsFact, type SandboxSummary } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

export interface RefFactDeps extends NodeDeps<"catalog"> {
  readonly nodes: Pick<Nodes, "isMember">;
  /** Absent without other nodes. */
  readonly inventory?: {
    readonly sandboxes: (nodeId: string) => readonly SandboxSummary[];
    readonly goneSandboxes: (nodeId: string) => readonly SandboxSummary[];
  };
}

/** Leaves out the refs of sandboxes that have ended while their node was down. */
export function* listRefFacts(
  { catalog, nodes, inventory }: RefFactDeps,
  templateId: string,
): Generator<{ readonly owner: string; readonly value: RefsFact }> {
  const listUsers = (sandboxes: readonly SandboxSummary[] = []) =>
    sandboxes.flatMap((one) => (originSnapshotId(one) === templateId ? one.sandbox_id : []));
  for (const { owner, value } of catalog.list("refs", { id: templateId })) {
    if (value === undefined || !nodes.isMember(owner)) continue;
    const gone = value.count === 0 ? [] : listUsers(inventory?.goneSandboxes(owner));
    if (gone.length === 0) {
      yield { owner, value };
      continue;
    }
    // The count may be older than the inventory, and also includes the refs of other runtimes.
    const named = value.sandboxes.filter((id) => !gone.includes(id));
    const left = [...new Set([...named, ...listUsers(inventory?.sandboxes(owner))])];
    const count = Math.max(value.count - gone.length, left.length);
    yield { owner, value: { ...value, count, sandboxes: left.slice(0, value.sandboxes.length) } };
  }
}
