/** Decides which base snapshot the nodes of one kind share. Pure. */
import { z } from "zod";
import { shortTextSchema } from "../base/schema-fields.ts";
import { digestSchema } from "../base/transfer-file.ts";

export const baseFactSchema = z.object({
  name: shortTextSchema.describe("equal on all nodes that can share the base snapshot"),
  digest: digestSchema.describe("that of its memory; equal on the nodes that do share it"),
  is_used: z.boolean().describe("whether an image has started on it"),
});
export type BaseFact = z.infer<typeof baseFactSchema>;

export interface PreferredBase extends BaseFact {
  /** The nodes that have it in service. */
  readonly holders: readonly string[];
}

interface NodeBases {
  readonly node_id: string;
  readonly base_snapshots?: readonly BaseFact[] | undefined;
}

/**
 * A base that is in use wins, because its templates would keep it beside any other. Then the base
 * of most nodes wins, so that few nodes fetch. The digest makes all nodes choose the same.
 */
const byPreference = (a: PreferredBase, b: PreferredBase): number =>
  Number(b.is_used) - Number(a.is_used) ||
  b.holders.length - a.holders.length ||
  (a.digest < b.digest ? -1 : 1);

/** Returns the base that all nodes should have, for each name that one of them has. */
export function choosePreferredBases(nodes: readonly NodeBases[]): Map<string, PreferredBase> {
  const held = nodes.flatMap(({ node_id, base_snapshots = [] }) =>
    base_snapshots.map((base) => ({ node_id, base })),
  );
  const candidates = [...Map.groupBy(held, ({ base }) => `${base.name} ${base.digest}`).values()]
    .flatMap(([first, ...others]): PreferredBase[] => {
      if (first === undefined) return [];
      const all = [first, ...others];
      const is_used = all.some(({ base }) => base.is_used);
      return [{ ...first.base, is_used, holders: all.map(({ node_id }) => node_id) }];
    })
    .sort(byPreference);
  return new Map(candidates.toReversed().map((base) => [base.name, base]));
}
