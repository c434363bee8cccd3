/** Reads what the members have published about the use of a template or snapshot. */
import {
  isSandboxSummary,
  originSnapshotId,
  type RefsFact,
  type SavedMark,
  type SandboxSummary,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

export interface RefFactDeps extends NodeDeps<"catalog">, Partial<NodeDeps<"isUp">> {
  readonly nodes: Pick<Nodes, "isMember">;
  /** Absent without other nodes. */
  readonly inventory?: {
    readonly sandboxes: (nodeId: string) => readonly SandboxSummary[];
    readonly saved: { list(): Iterable<readonly [string, { readonly saved: SavedMark }]> };
    readonly goneSandboxes: (nodeId: string) => readonly SandboxSummary[];
  };
}

/** Lists the sandboxes whose owner records name the node as a holder of their checkpoints. */
const listHeld = (inventory: RefFactDeps["inventory"], nodeId: string): SandboxSummary[] =>
  [...(inventory?.saved.list() ?? [])].flatMap(
    ([
      ,
      {
        saved: { holders, item },
      },
    ]) => (holders.includes(nodeId) && isSandboxSummary(item) ? [item] : []),
  );

/** Leaves out the refs of sandboxes and held checkpoints that have ended while their node was down. */
export function* listRefFacts(
  { catalog, nodes, inventory, isUp }: RefFactDeps,
  templateId: string,
): Generator<{ readonly owner: string; readonly value: RefsFact }> {
  const listUsers = (sandboxes: readonly SandboxSummary[] = []) =>
    sandboxes.flatMap((sandbox) =>
      originSnapshotId(sandbox) === templateId ? sandbox.sandbox_id : [],
    );
  for (const { owner, value } of catalog.list("refs", { id: templateId })) {
    if (value === undefined || !nodes.isMember(owner)) continue;
    const gone = value.count === 0 ? [] : listUsers(inventory?.goneSandboxes(owner));
    const copies = isUp?.(owner) === false ? (value.copies ?? 0) : 0;
    const held = copies === 0 ? [] : listUsers(listHeld(inventory, owner));
    const unneeded = Math.max(0, copies - held.length);
    if (gone.length + unneeded === 0) {
      yield { owner, value };
      continue;
    }
    // The count may be older than the inventory, and also includes the refs of other runtimes.
    const named = value.sandboxes.filter((id) => !gone.includes(id));
    // The fact does not say which names belong to copies.
    const left = [
      ...new Set([...(unneeded === 0 ? named : held), ...listUsers(inventory?.sandboxes(owner))]),
    ];
    const count = Math.max(
      value.count - gone.length - unneeded,
      named.length - unneeded,
      left.length,
    );
    yield { owner, value: { ...value, count, sandboxes: left.slice(0, value.sandboxes.length) } };
  }
}
