/**
 * Records over an in-memory catalog, written as a lone node does: each change is the next version.
 */
import type { TemplateQuota } from "../../src/daemon/control/quotas/template-quota.ts";
import { createRecords, type Records } from "../../src/daemon/control/records/records.ts";
import {
  CatalogIndexes,
  type EntryReader,
  CLUSTER,
  KeyedLock,
  type Catalog,
  type Entry,
} from "../../src/domain/index.ts";
import type { Registers } from "../../src/gossip/index.ts";
import type { WithinLimit } from "../../src/daemon/control/limits/reservations.ts";
import { openCatalog } from "../../src/storage/index.ts";
import { manualClock, memoryDatabase, recordedLog } from "./storage.ts";

export const memoryCatalog = (): Promise<Catalog> =>
  openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: manualClock(),
    openDatabase: async () => memoryDatabase(),
  });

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

/** Real indexes over values that a test keeps in plain lists, and may change at any time. */
export function indexLists(listValues: (kind: string) => readonly unknown[]): Catalog["index"] {
  const list = (kind: string) =>
    listValues(kind).map((value, at) => ({ owner: CLUSTER, kind, id: `${at}`, version: 1, value }));
  const get = (_owner: string, kind: string, id: string) => list(kind)[Number(id)];
  return (rule) => new CatalogIndexes().get(rule, { get, list } as EntryReader);
}

/** For tests of a service that stay below its limit. */
export const withoutLimit: WithinLimit = (_scope, _id, write) => write();

/** The quota of a node without projects. */
export const noTemplateQuota: TemplateQuota = {
  defaultSize: () => ({ cpus: 2, memoryMib: 2_000 }),
  assertFits: () => Promise.resolve(),
  within: (_template, work) => work(),
};
