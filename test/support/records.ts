/**
 * Records over an in-memory catalog, written as a lone node does: each change is the next version.
 */
import type { TemplateQuota } from "../../src/daemon/control/quotas/template-quota.ts";
import { createRecords, type Records } from "../../src/daemon/control/records/records.ts";
import { CLUSTER, KeyedLock, type Catalog, type Entry } from "../../src/domain/index.ts";
import type { Registers } from "../../src/gossip/index.ts";

/** @param beforeWrite called before each change, so that a test can act in between */
export function memoryRecords(
  catalog: Catalog,
  beforeWrite: (kind: string, id: string) => Promise<void> | void = () => undefined,
): Records {
  const inOrder = new KeyedLock();
  const update: Registers["update"] = async (kind, id, change) => {
    await beforeWrite(kind, id);
    return inOrder.run(`${kind}/${id}`, async () => {
      const current = catalog.get(CLUSTER, kind, id);
      const next = change(current?.value);
      if (next === undefined) return current;
      const entry = {
        owner: CLUSTER,
        kind,
        id,
        version: (current?.version ?? 0) + 1,
        ...(next === null ? {} : { value: next }),
      } as Entry;
      await catalog.merge([entry]);
      return catalog.get(CLUSTER, kind, id);
    });
  };
  return createRecords(catalog, { update });
}

/** The quota of a node without projects. */
export const noTemplateQuota: TemplateQuota = {
  defaultSize: () => ({ cpus: 2, memoryMib: 2_000 }),
  assertFits: () => Promise.resolve(),
  within: (_template, work) => work(),
};
