/** Tests the replica worker. */
import { mkdir, readdir, rm } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it, onTestFinished } from "vitest";
import { MadeReplicas } from "../../../../../src/daemon/control/replicas/made-replicas.ts";
import { createFacts, createRecords } from "../../../../../src/daemon/control/records/records.ts";
import { ReplicasWorker } from "../../../../../src/daemon/control/replicas/replicas.ts";
import {
  UNDER_WAY,
  publishReplica,
} from "../../../../../src/daemon/control/replicas/publish-replica.ts";
import {
  AppError,
  CLUSTER,
  toCapabilities,
  type ArtifactRecord,
  type DriverSnapshot,
  type LocalWrite,
} from "../../../../../src/domain/index.ts";
import {
  NODE,
  openMemoryCatalog,
  startNode,
  startWithSandbox,
} from "../../../../support/snapshot-node.ts";
import { manualClock, recordedLog, templateValue, waitFor } from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";
import type { ReplicaDeps } from "../../../../../src/daemon/control/replicas/deps.ts";

it("waits before it retries when the catalog refuses its facts", async () => {
  const catalog = await openMemoryCatalog();
  const template = { ...templateValue("tpl-1"), artifact_id: "rfs-1", desired_nodes: ["a"] };
  const artifact = { artifact_id: "rfs-1", status: "READY", digest: "sha256:1" } as ArtifactRecord;
  const record = { owner: CLUSTER, version: 1 } as const;
  await catalog.merge([{ ...record, kind: "template", id: "tpl-1", value: template }]);
  const clock = manualClock();
  let attempts = 0;
  const facts = {
    ...createFacts(catalog, clock, "a"),
    put: () => {
      attempts++;
      return Promise.reject(new AppError("catalog_degraded", "the disk is full"));
    },
  };
  const records = createRecords(catalog, { update: () => Promise.reject(new Error("none")) });
  const later = clock.timers;
  const worker = new ReplicasWorker({
    queues: createQueues(clock),
    catalog,
    facts,
    folders: { names: async () => [], remove: async () => undefined },
    records: {
      ...records,
      get: (kind: "artifact", id: string) =>
        kind === "artifact" ? artifact : records.get(kind, id),
    },
    clock,
    driver: { name: "rootfs", capabilities: toCapabilities([]) },
    jobLog: { append: () => undefined },
    log: recordedLog(),
    templatesDir: "/templates",
    concurrency: 1,
    inUse: () => false,
  } as unknown as ReplicaDeps);
  await worker.start();
  await waitFor(() => later.length > 0);
  // Gives immediate retries, if there were any, the time to run.
  for (let turn = 0; turn < 20; turn++) await new Promise((next) => setImmediate(next));
  expect(later).toHaveLength(1);
  const tried = attempts;
  clock.fire();
  await waitFor(() => later.length > 0);
  expect(attempts).toBe(2 * tried);
  await worker.stop();
});

it("ends an interrupted replica of a template that has failed meanwhile", async () => {
  const { node, catalog, dir } = await startWithSandbox();
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  const failed = { ...templateValue("tpl-2"), desired_nodes: [NODE], status: "FAILED" as const };
  await node.records.update("template", "tpl-2", () => failed);
  const facts = createFacts(catalog, manualClock(), NODE);
  await publishReplica({ facts, nodeIp: "" }, failed, {
    change: UNDER_WAY,
    isMade: false,
    local: [],
  });
  await node.replicas.reconcile();
  await node.replicas.settled("tpl-2");
  expect(facts.get("replica", "tpl-2")).toMatchObject({ phase: "FAILED" });
});

it("removes the files of a replica after an earlier attempt has failed", async () => {
  const catalog = await openMemoryCatalog();
  let isBroken = true;
  const removed: string[] = [];
  const driver = {
    name: "rootfs",
    capabilities: toCapabilities([]),
    removeSnapshot: async ({ dir }: DriverSnapshot) => {
      if (isBroken) throw new Error("EIO: i/o error");
      removed.push(dir);
    },
  };
  const made = new MadeReplicas({
    clock: { sleep: () => Promise.resolve() },
    catalog,
    driver,
    log: recordedLog(),
    templatesDir: "/templates",
    inUse: () => false,
    folders: { names: async () => [], remove: async () => undefined },
    facts: { get: () => undefined },
  } as never);
  const publish = async (local: readonly LocalWrite[]) => {
    await catalog.merge([], { local });
  };
  const replica = (generation: number) => {
    const dir = made.folder("tpl-1", generation);
    return { snapshot: { driver: "rootfs", dir } as DriverSnapshot, generation };
  };
  await made.replace("tpl-1", replica(1), publish);
  // The first generation cannot be removed when the second replaces it.
  await made.replace("tpl-1", replica(2), publish);
  await expect(made.remove("tpl-1")).rejects.toThrow("EIO");
  expect(made.has("tpl-1")).toBe(true);
  isBroken = false;
  await made.remove("tpl-1");
  expect(made.has("tpl-1")).toBe(false);
  expect(removed.sort()).toEqual(["/templates/tpl-1.g1", "/templates/tpl-1.g2"]);
  const rows: string[] = [];
  for await (const [key] of catalog.table("driver-snapshot").range()) rows.push(key);
  expect(rows).toEqual([]);
});

describe("a replica that is no longer wanted", () => {
  /**
   * Makes a READY replica of a template without sandboxes. `drop` removes the node from the record.
   */
  async function ready() {
    const setup = await startWithSandbox();
    onTestFinished(() => rm(setup.dir, { recursive: true, force: true }));
    const { node, catalog } = setup;
    const value = { ...templateValue("tpl-2"), desired_nodes: [NODE], artifact_id: "rfs-1" };
    await node.records.update("template", "tpl-2", () => value);
    const dir = "tpl-2";
    setup.fake.files.add(dir);
    const versions = {
      guest_image_version: "g",
      agent_version: "a",
      kernel_version: "k",
      extra: {},
    };
    const snapshot = {
      templateId: "tpl-2",
      driver: "rootfs",
      dir,
      versions,
      bytes: 0,
      timings: {},
    };
    await node.replicas.adopt(value, snapshot);
    const reported: unknown[] = [];
    catalog.subscribe(({ kind, id, value: now }) => {
      if (kind !== "replica" || id !== "tpl-2") return;
      const { status, phase } = (now ?? {}) as { status?: string; phase?: string };
      reported.push([status, phase, setup.fake.files.has(dir)]);
    });
    const drop = () =>
      node.records.update("template", "tpl-2", () => ({ ...value, desired_nodes: [] }));
    return { ...setup, reported, drop };
  }

  it("reports that it is being cleaned before its files are deleted", async () => {
    const { reported, drop } = await ready();
    await drop();
    await waitFor(() => reported.length === 2);
    expect(reported).toEqual([
      ["FAILED", "CLEANING", true],
      [undefined, undefined, false],
    ]);
  });

  it("keeps its files when a sandbox has started meanwhile", async () => {
    const { node, catalog, fake, reported, drop } = await ready();
    const used = new Set<string>();
    Object.assign(node.sandboxes, { uses: (id: string) => used.has(id) });
    catalog.subscribe(({ kind, value }) => {
      const { phase } = (value ?? {}) as { phase?: string };
      if (kind === "replica" && phase === "CLEANING" && reported.length === 1) used.add("tpl-2");
    });
    await drop();
    await waitFor(() => reported.length === 2);
    expect(reported[1]).toEqual(["READY", "READY", true]);
    used.clear();
    await node.replicas.reconcile();
    await waitFor(() => !fake.files.has("tpl-2"));
  });
});

it("a lost catalog deletes only what can be made again, and no sandbox's snapshot", async () => {
  const { dir, node, fake } = await startWithSandbox();
  onTestFinished(() => rm(dir, { recursive: true, force: true }));
  await node.worker.stop();
  await node.replicas.stop();
  const templates = join(dir, "templates");
  for (const name of ["snap-1", "tpl-1.g1", "snap-2.new"]) {
    await mkdir(join(templates, name), { recursive: true });
  }
  const again = await startNode(await openMemoryCatalog(), fake, dir);
  expect((await readdir(templates)).sort()).toEqual(["snap-1", "snap-2.new"]);
  const warned = again.log.lines.filter(({ level }) => level === "warn");
  expect(warned).toContainEqual(
    expect.objectContaining({ fields: { dir: join(templates, "snap-1") } }),
  );
  await again.worker.stop();
  await again.replicas.stop();
});
