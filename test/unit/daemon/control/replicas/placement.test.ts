/** Tests when the placement worker checks all templates again, and how many in one turn. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { expect, test } from "vitest";
import {
  PlacementWorker,
  type PlacementDeps,
} from "../../../../../src/daemon/control/replicas/placement.ts";
import type { NodeFact } from "../../../../../src/domain/index.ts";
import { aNode } from "../../../../support/fake-http-service.ts";
import { openMemoryCatalog } from "../../../../support/snapshot-node.ts";
import { manualClock } from "../../../../support/storage.ts";
import { createQueues, fireUpTo } from "../../../../support/work.ts";

test("a change of free disk space does not trigger a check, other changes do", async () => {
  const catalog = await openMemoryCatalog();
  const clock = manualClock();
  let checks = 0;
  const worker = new PlacementWorker({
    queues: createQueues(clock),
    catalog,
    records: { list: () => (checks++, []) },
    nodes: {
      get: (id: string) => catalog.get(id, "node", id)?.value,
      onChange: () => () => undefined,
    },
    leaderships: { onOpportunity: () => () => undefined },
  } as unknown as PlacementDeps);
  worker.queue.start();
  fireUpTo(clock, 250);
  let version = 0;
  const checksAfter = async (value: NodeFact | undefined): Promise<number> => {
    const before = checks;
    const entry = { owner: "b", kind: "node", id: "b", version: ++version } as const;
    await catalog.merge([value === undefined ? entry : { ...entry, value }]);
    fireUpTo(clock, 250);
    return checks - before;
  };
  const fact = (free_bytes: number, more = {}): NodeFact =>
    aNode({ node_id: "b", storage: { ...aNode().storage, free_bytes }, ...more });
  expect(await checksAfter(fact(9))).toBe(1);
  expect(await checksAfter(fact(5))).toBe(0);
  expect(await checksAfter(fact(5, { warm: true }))).toBe(1);
  expect(await checksAfter(fact(5, { warm: true, drained: true }))).toBe(1);
  expect(await checksAfter(fact(1, { warm: true, drained: true }))).toBe(0);
  expect(await checksAfter(undefined)).toBe(1);
  await worker.queue.stop();
  await catalog.close();
});

test("changes during a pass over all templates share its turns, and wait for no other", async () => {
  const catalog = await openMemoryCatalog();
  const clock = manualClock();
  const all = Array.from({ length: 1_000 }, (_, at) => ({ template_id: `tpl-${at}` }));
  const turns: string[][] = [[]];
  let check: (templateId: string) => void = () => undefined;
  const worker = new PlacementWorker({
    queues: createQueues(clock),
    catalog,
    records: {
      list: (kind: string) => (kind === "template" ? all : []),
      get: (_kind: string, id: string) => void turns.at(-1)?.push(id),
    },
    nodes: { all: () => [], onChange: () => () => undefined },
    leaderships: {
      onOpportunity: (listener: typeof check) => ((check = listener), () => undefined),
    },
  } as unknown as PlacementDeps);
  worker.queue.start();
  fireUpTo(clock, 250);
  for (let at = 0; at < 200; at++) check(`changed-${at}`);
  clock.timers.pop()?.callback();
  while (clock.timers.some(({ ms }) => ms === 0)) {
    turns.push([]);
    fireUpTo(clock, 0);
    await nextTurn();
  }
  expect(Math.max(...turns.map((ids) => ids.length))).toBe(50);
  expect(turns[1]).toEqual(expect.arrayContaining(["changed-0", "tpl-50"]));
  expect(new Set(turns.flat()).size).toBe(1_200);
  await worker.queue.stop();
  await catalog.close();
});
