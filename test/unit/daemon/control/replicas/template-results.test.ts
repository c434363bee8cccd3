import * as fc from "fast-check";
import { expect, it } from "vitest";
import { createCoverage } from "../../../../../src/daemon/control/replicas/coverage.ts";
import { createMatrixTotals } from "../../../../../src/daemon/control/replicas/matrix-totals.ts";
import {
  allCaughtUp,
  trackTemplates,
} from "../../../../../src/daemon/control/replicas/template-results.ts";
import {
  CLUSTER,
  getCompatMatrix,
  joinPreviews,
  previewUpgrade,
  type CompatInput,
  type Entry,
  type NodeFact,
} from "../../../../../src/domain/index.ts";
import { openCatalog } from "../../../../../src/storage/index.ts";
import { aNode, aReplica } from "../../../../support/fake-http-service.ts";
import {
  manualClock,
  memoryDatabase,
  recordedLog,
  templateEntry,
  templateValue,
} from "../../../../support/storage.ts";

const NODES = ["a", "b", "c"];

async function open() {
  const clock = manualClock();
  const openDatabase = async () => memoryDatabase();
  const catalog = await openCatalog({ dir: "unused", log: recordedLog(), clock, openDatabase });
  const members = new Map<string, NodeFact>();
  const nodes = { all: () => [...members.values()], onChange: () => () => undefined };
  return { catalog, clock, nodes, members };
}

const change = fc.record({
  what: fc.constantFrom("template", "replica", "replica", "node"),
  isRemoved: fc.constantFrom(false, false, false, true),
  isRead: fc.boolean(),
  id: fc.constantFrom("tpl-1", "tpl-2", "tpl-3"),
  node_id: fc.constantFrom(...NODES),
  status: fc.constantFrom("READY", "READY", "FAILED"),
  agent_version: fc.constantFrom("a1", "a2", ""),
  node: fc.record({ healthy: fc.constantFrom(true, true, false), drained: fc.boolean() }),
  template: fc.record({
    kind: fc.constantFrom("template", "snapshot"),
    desired_nodes: fc.subarray(NODES),
    distribution_scope: fc.subarray(NODES),
  }),
});

function plainCoverage(
  { templates, replicas }: CompatInput,
  { node_id, healthy, drained }: NodeFact,
) {
  const wanted = templates.filter(({ status, desired_nodes, distribution_scope: scope = [] }) => {
    const isNew = healthy && !drained && (scope.length === 0 || scope.includes(node_id));
    return status !== "FAILED" && (isNew || desired_nodes.includes(node_id));
  });
  const ready = [...replicas].filter(
    ({ id, value }) =>
      value?.node_id === node_id &&
      value.status === "READY" &&
      wanted.some((one) => one.template_id === id),
  );
  return { wanted: wanted.length, ready: ready.length };
}

it("keeps totals equal to those computed from everything, after any changes", async () => {
  const property = fc.property(
    fc.array(change, { maxLength: 60, size: "max" }),
    async (changes) => {
      const deps = await open();
      const { catalog, members, nodes } = deps;
      const [totals, coverage] = [createMatrixTotals(deps), createCoverage(deps)];
      for (const [at, one] of changes.entries()) {
        const { what, id, node_id, status, agent_version } = one;
        const own = { node_id, agent_version, guest_image_version: "g1" };
        if (what !== "node") {
          const value =
            what === "replica"
              ? aReplica({ ...own, status })
              : { ...templateValue(id), ...one.template, status };
          const gone: Entry = {
            owner: what === "replica" ? node_id : CLUSTER,
            kind: what,
            id,
            version: at + 1,
          };
          await catalog.merge([one.isRemoved ? gone : { ...gone, value }]);
        } else if (one.isRemoved) members.delete(node_id);
        else members.set(node_id, aNode({ ...own, ...one.node }));
        if (!one.isRead) continue;

        const templates = [...catalog.list("template")].flatMap(({ value }) => value ?? []);
        const input = { templates, nodes: nodes.all(), replicas: [...catalog.list("replica")] };
        const plain = getCompatMatrix(input);
        const { summary, rows } = totals.read();
        expect(summary).toEqual(plain.summary);
        expect([...rows].map(([key, row]) => [key, row.overall]).sort()).toEqual(
          plain.templates.map((row) => [row.template_id, row.overall]),
        );
        for (const node of input.nodes) {
          expect(coverage.read().get(node.node_id) ?? { wanted: 0, ready: 0 }).toEqual(
            plainCoverage(input, node),
          );
        }
        const preview = (from: number, to?: number) =>
          previewUpgrade({ ...input, templates: templates.slice(from, to) }, { agent: "a2" });
        expect(joinPreviews(preview(0, 1), preview(1))).toEqual(preview(0));
      }
    },
  );
  await fc.assert(property, { seed: 1, numRuns: 60 });
});

it("works off a backlog in the background, and notifies readers when it is done", async () => {
  const deps = await open();
  let evaluated = 0;
  const { read, isBehind, caughtUp } = trackTemplates(deps, {
    nodeTraits: () => 0,
    evaluate: () => ++evaluated,
  });
  await deps.catalog.merge(Array.from({ length: 600 }, (_, at) => templateEntry(`tpl-${at}`, 1)));
  deps.clock.fire();
  let isDone = false;
  void caughtUp().then(() => (isDone = true));
  expect([read().size, isBehind()]).toEqual([50, true]);
  for (let turn = 0; turn < 40 && !isDone; turn++) await Promise.resolve(deps.clock.fire());
  expect([isDone, isBehind()]).toEqual([true, false]);
  expect(read().size).toBe(600);
  const before = evaluated;
  await deps.catalog.merge([templateEntry("tpl-7", 2)]);
  expect(read().get("tpl-7")).toBe(before + 1);
});

it("stops waiting for totals that never catch up", async () => {
  const { clock } = await open();
  const waited = allCaughtUp(clock, [{ caughtUp: () => new Promise(() => undefined) }]);
  clock.fire();
  await expect(waited).resolves.toBeUndefined();
});
