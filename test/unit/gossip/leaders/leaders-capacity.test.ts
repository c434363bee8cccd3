import { expect, test } from "vitest";
import { candidateOrder, type Catalog, type StorageMode } from "../../../../src/domain/index.ts";
import { createElections } from "../../../../src/gossip/leaders/leaders.ts";
import type { Liveness, Registers } from "../../../../src/gossip/ports/ports.ts";
import { Net, hostDeps } from "../../../support/fake-net-membership.ts";

const NODES = ["a", "b", "c"];

/**
 * Finds the node that first claims a template without a leader, given the disk mode of each node.
 */
async function firstToClaim(templateId: string, modes: Record<string, StorageMode>) {
  const catalog = {
    get: (owner: string, kind: string) =>
      kind === "node" ? { value: { storage: { mode: modes[owner] ?? "healthy" } } } : undefined,
  } as unknown as Catalog;
  const claimed: string[] = [];
  for (const name of NODES) {
    const deps = hostDeps(new Net(), name, NODES, () => undefined, catalog);
    const update = async () => {
      claimed.push(name);
      throw new Error("no more of it");
    };
    const registers = { update, read: update } as unknown as Registers;
    const liveness = { isUp: () => true } as unknown as Liveness;
    const elections = createElections({ ...deps, registers, liveness, termMs: 8_000 });
    await elections.acquire(templateId).catch(() => undefined);
  }
  return [...new Set(claimed)];
}

test("a node whose disk accepts no new data is the last to lead", async () => {
  const [first = "", second = "", third = ""] = candidateOrder("t", NODES);
  expect(await firstToClaim("t", {})).toEqual([first]);
  expect(await firstToClaim("t", { [first]: "reject" })).toEqual([first]);
  expect(await firstToClaim("t", { [first]: "delete_only" })).toEqual([second]);
  const full = { [first]: "delete_only", [second]: "delete_only" } as const;
  expect(await firstToClaim("t", full)).toEqual([third]);
  expect(await firstToClaim("t", { ...full, [third]: "delete_only" })).toEqual([first]);
});
