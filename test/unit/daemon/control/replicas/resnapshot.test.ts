/** Tests two daemons over the same records: which of them acts, and what follows a refused redo. */
import { beforeEach, expect, it } from "vitest";
import { createRecords } from "../../../../../src/daemon/control/records/records.ts";
import { ResnapshotWorker } from "../../../../../src/daemon/control/replicas/resnapshot.ts";
import {
  AppError,
  CLUSTER,
  RESNAPSHOT,
  candidateOrder,
  type Entry,
  type NodeFact,
  type TemplateRecord,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { aNode, aReplica } from "../../../../support/fake-http-service.ts";
import {
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  templateEntry,
} from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

const NAMES = ["a", "b"];
const [FIRST = "", SECOND = ""] = candidateOrder(RESNAPSHOT, NAMES);
let catalog: OpenedCatalog;
let down: Set<string>;
let requested: string[];
let refuse: AppError | undefined;

const record = () => catalog.get(CLUSTER, "resnapshot", RESNAPSHOT)?.value;
const fact = (id: string): NodeFact =>
  aNode({ node_id: id, resnapshot_interval_ms: 1_000, healthy: !down.has(id) });
function workerFor(self: string, clock = manualClock()): ResnapshotWorker {
  return new ResnapshotWorker({
    queues: createQueues(clock),
    catalog,
    records: createRecords(catalog, registers),
    nodes: {
      self,
      all: () => NAMES.map(fact),
      get: (id) => (NAMES.includes(id) ? fact(id) : undefined),
      isMember: (id) => NAMES.includes(id),
      wasRemoved: () => false,
      onChange: () => () => undefined,
    },
    clock,
    log: recordedLog(),
    redo: async (templateId, nodeId, requestId) => {
      requested.push(`${self}: ${templateId} on ${nodeId} as ${requestId}`);
      if (refuse !== undefined) throw refuse;
    },
  });
}
/** Starts a daemon for a single pass. It keeps no state from earlier passes. */
async function rescan(id: string): Promise<void> {
  const clock = manualClock();
  const worker = workerFor(id, clock);
  worker.queue.start();
  clock.fire();
  await worker.queue.running();
  await worker.queue.stop();
}

/** The registers of a single voter: read, change, write. */
const registers = {
  update: async (kind: string, id: string, change: (current: unknown) => unknown) => {
    const current = catalog.get(CLUSTER, kind as "resnapshot", id);
    const value = change(current?.value);
    if (value === undefined) return current;
    const entry = { owner: CLUSTER, kind, id, version: (current?.version ?? 0) + 1, value };
    await catalog.merge([entry as Entry]);
    return entry;
  },
} as unknown as Parameters<typeof createRecords>[1];

beforeEach(async () => {
  down = new Set();
  requested = [];
  refuse = undefined;
  catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  const template = templateEntry("t1", 1);
  const placed = { ...template.value, desired_nodes: NAMES } as TemplateRecord;
  await catalog.merge([{ ...template, value: placed }]);
  const value = aReplica({ node_id: SECOND, guest_image_version: "g0", agent_version: "a1" });
  await catalog.merge([{ owner: SECOND, kind: "replica", id: "t1", version: 1, value }]);
});

it("the first healthy node takes each step, and the next one when it is down", async () => {
  await rescan(SECOND);
  expect(record()).toBeUndefined();
  await rescan(FIRST);
  expect(record()?.current).toMatchObject({ template_id: "t1", node_id: SECOND });
  await rescan(SECOND);
  expect(requested).toEqual([]);
  down.add(FIRST);
  await rescan(SECOND);
  expect(requested).toEqual([`${SECOND}: t1 on ${SECOND} as resnapshot-1-${SECOND}`]);
});

it("a permanent error stops the queue, and a temporary one is retried", async () => {
  await rescan(FIRST);
  refuse = new AppError("template_attempt_in_progress", "another job has it");
  await rescan(FIRST);
  expect(record()?.failure).toBeUndefined();
  refuse = new AppError("invalid_request", "there is nothing to go on from");
  await rescan(FIRST);
  expect(requested).toHaveLength(2);
  expect(record()).toMatchObject({
    failed: 1,
    failure: { template_id: "t1", error: "there is nothing to go on from" },
  });
  expect(workerFor(FIRST).view()).toMatchObject({ state: "stopped", pending: 1 });
  refuse = undefined;
  expect(await workerFor(SECOND).resume()).toMatchObject({ state: "waiting" });
});
