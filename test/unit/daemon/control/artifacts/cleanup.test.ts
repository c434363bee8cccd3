/** Tests how two nodes with one register clean up artifacts, and what they never delete. */
import { beforeEach, describe, expect, it } from "vitest";
import { ArtifactHolds } from "../../../../../src/daemon/control/artifacts/holds.ts";
import { OnDemandIndex } from "../../../../../src/daemon/control/artifacts/on-demand-index.ts";
import {
  createCleanup,
  type Cleanup,
} from "../../../../../src/daemon/control/artifacts/cleanup.ts";
import { GraceTimes } from "../../../../../src/daemon/control/artifacts/grace-times.ts";
import { createEvictions } from "../../../../../src/daemon/control/artifacts/eviction.ts";
import type { Orphans } from "../../../../../src/daemon/control/disk/orphans.ts";
import { startGc } from "../../../../../src/daemon/control/artifacts/gc.ts";
import {
  createFacts,
  createRecords,
  type Facts,
} from "../../../../../src/daemon/control/records/records.ts";
import {
  CLUSTER,
  KeyedLock,
  LIMITS,
  candidateOrder,
  STORAGE_THRESHOLDS,
  storageFrom,
  type ArtifactRecord,
  type ArtifactStore,
  type NodeFact,
  type NodeStorage,
  type TemplateRecord,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { aJob, aReplica, anArtifact } from "../../../../support/fake-http-service.ts";
import {
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  templateValue,
} from "../../../../support/storage.ts";
import { createQueues, fireUpTo, listFailures, untilIdle } from "../../../../support/work.ts";

const AT = "2026-01-01T00:00:00.000Z";
const MIB = 1024 ** 2;
type Node = "a" | "b";

interface Side {
  readonly files: Map<string, string>;
  readonly facts: Facts;
  readonly cleanup: Cleanup;
  readonly grace: GraceTimes;
}

let catalog: OpenedCatalog;
let sides: Record<Node, Side>;
let down: Set<string>;
let drained: Set<string>;
let removed: Set<string>;
/** Nodes that may lack a reference which other nodes know. */
let apart: Set<string>;
/** Reasons to keep artifacts that no record mentions. */
let kept: Map<string, string>;
/** Artifacts whose reason to stay ended after the last scan of the folders. */
let gone: Set<string>;
/** The result of a removal. */
let removal: (artifactId: string) => Promise<void>;
let version = 0;

const put = async (kind: string, id: string, value: unknown) => {
  version++;
  const entry = { owner: CLUSTER, kind, id, version, ...(value === null ? {} : { value }) };
  await catalog.merge([entry as never]);
};
const records = () =>
  createRecords(catalog, {
    async update(kind: string, id: string, change: (current: unknown) => unknown) {
      const current = catalog.get(CLUSTER, kind as "artifact", id);
      const next = change(current?.value);
      if (next === undefined) return current;
      await put(kind, id, next);
      return catalog.get(CLUSTER, kind as "artifact", id);
    },
  } as never);
const getArtifact = (id: string) => records().get("artifact", id);

const HOUR_MS = 3_600_000;
/** Milliseconds that have passed on every node, whatever its wall clock says. */
let passedMs = 0;

const createSide = (
  name: Node,
  { aheadMs = HOUR_MS, graceMs = 0, artifactHolds = new ArtifactHolds() } = {},
): Side => {
  const clock = {
    ...manualClock(),
    now: () => Date.parse(AT) + aheadMs + passedMs,
    monotonic: () => passedMs,
  };
  const files = new Map<string, string>();
  const facts = createFacts(catalog, clock, name);
  const store = {
    find: (id: string) => (files.has(id) ? { digest: files.get(id) } : undefined),
    inventory: () =>
      [...files].map(([artifact_id, digest]) => ({ artifact: { artifact_id, digest } })),
    async remove(id: string) {
      await removal(id);
      files.delete(id);
    },
  } as unknown as ArtifactStore;
  const grace = new GraceTimes(clock, graceMs);
  const cleanup = createCleanup({
    onDemand: new OnDemandIndex(catalog),
    catalog,
    records: records(),
    facts,
    store,
    clock,
    log: recordedLog(),
    nodes: {
      isMember: (id) => !removed.has(id),
      get: (id) => ({ healthy: !down.has(id), drained: drained.has(id) }) as NodeFact,
    },
    isInTouch: () => !apart.has(name),
    confirmHolding: async (id, { artifact_id, digest }) =>
      sides[id as Node].files.get(artifact_id) === digest,
    isBuilding: () => false,
    graceMs,
    grace,
    artifactHolds,
    files: new KeyedLock(),
    pins: {
      async refresh() {
        for (const id of gone) kept.delete(id);
      },
      whyArtifact: (id) => kept.get(id),
    },
  });
  return { files, facts, cleanup, grace };
};

beforeEach(async () => {
  version = 0;
  passedMs = 0;
  [down, drained, removed] = [new Set(), new Set(), new Set()];
  apart = new Set();
  removal = () => Promise.resolve();
  kept = new Map();
  gone = new Set();
  const openDatabase = async () => memoryDatabase();
  catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase,
  });
  sides = { a: createSide("a"), b: createSide("b") };
});

const publishHolding = async (name: Node, id: string, digest = `sha256:${id}`) => {
  sides[name].files.set(id, digest);
  await sides[name].facts.put("holding", id, {
    artifact_id: id,
    digest,
    size_bytes: 1,
    complete: true,
  });
};
const artifact = async (id: string, over: Partial<ArtifactRecord> = {}) => {
  await put("artifact", id, {
    ...anArtifact(),
    download_token: "",
    artifact_id: id,
    digest: `sha256:${id}`,
    status: "READY",
    data_bytes: 10 * MIB,
    gc_deadline: 0,
    updated_at: AT,
    ...over,
  });
};
const template = (id: string, over: Partial<TemplateRecord> = {}) =>
  put("template", id, { ...templateValue(id), desired_nodes: [], artifact_id: "", ...over });
const replica = (name: Node, id: string, artifact_id: string | undefined) =>
  sides[name].facts.put(
    "replica",
    id,
    artifact_id === undefined ? undefined : aReplica({ node_id: name, artifact_id }),
  );
const GOING = { status: "CLEANUP_PENDING", unreferenced_at: AT } as const;

describe("pruning", () => {
  it("ends only a grace period that has begun", async () => {
    sides.a = createSide("a", { graceMs: HOUR_MS });
    await artifact("renewed");
    expect(await sides.a.cleanup.advance("renewed", { endsGrace: true })).toBe("grace");
    expect(await sides.a.cleanup.advance("renewed", { endsGrace: true })).toBe("release");
  });

  it("keeps an artifact that an import holds, even after another node has released it", async () => {
    const artifactHolds = new ArtifactHolds();
    const { cleanup, files } = (sides.a = createSide("a", { artifactHolds }));
    const end = artifactHolds.hold(["new"], "import");
    await artifact("new");
    await publishHolding("a", "new");
    expect(await cleanup.evict("new")).toBe(false);
    expect(await sides.b.cleanup.advance("new", { isUrgent: true })).toBe("release");
    expect(await cleanup.clean("new")).toBe(false);
    await cleanup.release("new");
    expect([getArtifact("new")?.status, files.size]).toEqual(["READY", 1]);
    end();
    await cleanup.release("new");
    expect(files.size).toBe(0);
  });
});

describe("releasing artifacts", () => {
  it("waits while files that no record mentions depend on the artifact", async () => {
    await artifact("rfs-1", GOING);
    await publishHolding("a", "rfs-1");
    kept.set("rfs-1", "templates/snap-1 lies on it");
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(false);
    expect(await sides.a.cleanup.evict("rfs-1")).toBe(false);
    expect(sides.a.files.has("rfs-1")).toBe(true);
    gone.add("rfs-1");
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(true);
    expect(sides.a.files.has("rfs-1")).toBe(false);
  });

  it("removes one of two artifacts whose shared bytes are still in use", async () => {
    for (const id of ["rfs-1", "rfs-2"]) {
      await artifact(id, GOING);
      await publishHolding("a", id, "sha256:same");
      kept.set(id, "templates/tpl-1 lies on it");
    }
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(true);
    expect(await sides.a.cleanup.clean("rfs-2")).toBe(false);
    expect([...sides.a.files.keys()]).toEqual(["rfs-2"]);
  });

  it("succeeds when the file is already gone, and waits when the node is down", async () => {
    await artifact("rfs-1", GOING);
    await publishHolding("a", "rfs-1");
    await publishHolding("b", "rfs-1");
    sides.a.files.clear();
    down.add("b");
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(true);
    expect(sides.a.facts.get("holding", "rfs-1")).toBeUndefined();
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("none");
    expect(getArtifact("rfs-1")?.status).toBe("CLEANUP_PENDING");
  });

  it("keeps the record when the removal fails, and a retry finishes it", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    removal = () => Promise.reject(new Error("io error"));
    await expect(sides.a.cleanup.release("rfs-1")).rejects.toThrow("io error");
    expect(getArtifact("rfs-1")?.status).toBe("CLEANUP_PENDING");
    expect(sides.a.facts.get("holding", "rfs-1")).toBeDefined();
    removal = () => Promise.resolve();
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(true);
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("forget");
    expect(getArtifact("rfs-1")).toBeUndefined();
  });

  it("removes the copy and the record when a background pass has released it first", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("release");
    await sides.a.cleanup.release("rfs-1");
    expect(sides.a.files.has("rfs-1")).toBe(false);
    expect(getArtifact("rfs-1")).toBeUndefined();
  });

  it("keeps the file of a CLEANUP_PENDING artifact while a replica here uses it", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    await replica("a", "tpl-1", "rfs-1");
    await sides.a.cleanup.release("rfs-1");
    expect(getArtifact("rfs-1")?.status).toBe("CLEANUP_PENDING");
    expect(sides.a.files.has("rfs-1")).toBe(true);
    await replica("a", "tpl-1", undefined);
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(true);
    expect(sides.a.files.has("rfs-1")).toBe(false);
  });

  it("collects the other artifacts when one of them fails", async () => {
    for (const id of ["rfs-1", "rfs-2", "rfs-3"]) {
      await artifact(id, GOING);
      await publishHolding("a", id);
    }
    removal = (id) => (id === "rfs-2" ? Promise.reject(new Error("panic")) : Promise.resolve());
    expect(await collect("a", ["a"])).toEqual([{ key: "rfs-2", count: 1, error: "panic" }]);
    expect([...sides.a.files.keys()]).toEqual(["rfs-2"]);
  });
});

/** Runs one pass of the node's collector, with its steps. @returns the failures */
async function collect(self: Node, members = ["a", "b"]) {
  const all = members.map((node_id) => ({ node_id, healthy: true, drained: false }));
  const clock = manualClock();
  const queues = createQueues(clock);
  const nodes = { self, all: () => all, onChange: () => () => undefined } as never;
  const isInTouch = () => !apart.has(self);
  const worker = startGc({ ...sides[self], catalog, records: records(), nodes, queues, isInTouch });
  for (const ms of [500, 250]) {
    fireUpTo(clock, ms);
    await untilIdle(queues);
  }
  const failures = listFailures(queues);
  await worker.stop();
  return failures;
}

it("checks only the artifacts that a change concerns, also those that a template has left", async () => {
  const { facts, cleanup, grace } = sides.a;
  for (const id of ["rfs-1", "rfs-2", "rfs-3"]) await artifact(id, {});
  for (const n of [1, 2, 3]) await template(`tpl-${n}`, { artifact_id: `rfs-${n}` });
  const clock = manualClock();
  const checked = new Set<string>();
  const findReferences = (id: string) => (checked.add(id), cleanup.findReferences(id));
  const queues = createQueues(clock);
  const worker = startGc({
    catalog,
    records: records(),
    facts,
    nodes: { self: "a", all: () => [], onChange: () => () => undefined } as never,
    cleanup: { ...cleanup, findReferences },
    grace,
    queues,
    isInTouch: () => true,
  });
  const settle = async () => {
    checked.clear();
    fireUpTo(clock, 500);
    await untilIdle(queues);
    return [...checked].sort();
  };
  expect(await settle()).toEqual(["rfs-1", "rfs-2", "rfs-3"]);
  // The first steps have changed the records.
  await settle();
  await template("tpl-1", { artifact_id: "rfs-2" });
  expect(await settle()).toEqual(["rfs-1", "rfs-2"]);
  await expect.poll(() => records().get("artifact", "rfs-1")?.unreferenced_at).toBeDefined();
  await worker.stop();
  expect(clock.timers).toEqual([]);
});

describe("a node that may lack references which other nodes know", () => {
  it("deletes nothing, but still restores artifacts that are in use", async () => {
    apart.add("a");
    await artifact("rfs-1", GOING);
    await publishHolding("a", "rfs-1");
    await publishHolding("b", "rfs-1");
    expect(await sides.a.cleanup.clean("rfs-1")).toBe(false);
    expect(await sides.a.cleanup.evict("rfs-1")).toBe(false);
    await artifact("rfs-2", { unreferenced_at: AT });
    await publishHolding("a", "rfs-2");
    await sides.a.cleanup.release("rfs-2", { isUrgent: true });
    expect(getArtifact("rfs-2")?.status).toBe("READY");
    await template("tpl-1", { artifact_id: "rfs-1" });
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("renew");
    expect([...sides.a.files.keys()]).toEqual(["rfs-1", "rfs-2"]);
  });
});

describe("when the first node in order cannot see the reference", () => {
  it.each([
    ["marked", { unreferenced_at: AT }],
    ["let go", GOING],
  ])("another node restores an artifact at once that was %s", async (_name, state) => {
    const [, second] = candidateOrder("rfs-1", ["a", "b"]) as [Node, Node];
    // This node disagrees with the first, so it deletes nothing itself.
    apart.add(second);
    await artifact("rfs-1", state);
    await publishHolding("a", "rfs-1");
    await publishHolding("b", "rfs-1");
    await template("tpl-1", { artifact_id: "rfs-1" });
    await collect(second);
    expect(getArtifact("rfs-1")).toMatchObject({ status: "READY" });
    expect(getArtifact("rfs-1")?.unreferenced_at).toBeUndefined();
  });

  it("only the first node renews the deadline of an artifact in use", async () => {
    const [, second] = candidateOrder("rfs-1", ["a", "b"]) as [Node, Node];
    await artifact("rfs-1", { gc_deadline: 1 });
    await template("tpl-1", { artifact_id: "rfs-1" });
    await collect(second);
    expect(getArtifact("rfs-1")?.gc_deadline).toBe(1);
  });
});

describe("the grace period, with clocks an hour apart", () => {
  const GRACE_MS = 10 * 60_000;
  const ahead = { aheadMs: HOUR_MS, graceMs: GRACE_MS };
  const behind = { aheadMs: -HOUR_MS, graceMs: GRACE_MS };

  it.each([
    ["an hour behind the one that ends it", behind, ahead],
    ["an hour ahead of the one that ends it", ahead, behind],
  ])("has the right length when started by a node that is %s", async (_name, maker, ender) => {
    sides = { a: createSide("a", maker), b: createSide("b", ender) };
    await artifact("rfs-1");
    await publishHolding("b", "rfs-1");
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("grace");
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("none");
    passedMs += GRACE_MS - 1;
    for (const side of [sides.a, sides.b]) expect(await side.cleanup.advance("rfs-1")).toBe("none");
    passedMs += 1;
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("release");
  });

  it("starts when this node sees the artifact unused, and again after each use", async () => {
    sides = { a: createSide("a", behind), b: createSide("b", ahead) };
    await artifact("rfs-1");
    await sides.a.cleanup.advance("rfs-1");
    passedMs += GRACE_MS;
    expect(await sides.b.cleanup.advance("rfs-1"), "first seen now").toBe("none");
    await template("tpl-1", { artifact_id: "rfs-1" });
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("renew");
    await put("template", "tpl-1", null);
    expect(await sides.a.cleanup.advance("rfs-1")).toBe("grace");
    passedMs += GRACE_MS - 1;
    for (const side of [sides.a, sides.b]) expect(await side.cleanup.advance("rfs-1")).toBe("none");
  });

  it("is never shorter than this node's own setting", async () => {
    sides = { a: createSide("a", { ...ahead, graceMs: 0 }), b: createSide("b", ahead) };
    await artifact("rfs-1");
    await sides.a.cleanup.advance("rfs-1");
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("none");
    passedMs += GRACE_MS;
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("release");
  });

  it("is the long one on every node after an undelete", async () => {
    sides = { a: createSide("a", behind), b: createSide("b", ahead) };
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    await sides.a.cleanup.undelete("rfs-1");
    await sides.b.cleanup.advance("rfs-1");
    passedMs += LIMITS.artifactTtlMs - 1;
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("none");
    passedMs += 1;
    expect(await sides.b.cleanup.advance("rfs-1")).toBe("release");
  });
});

describe("eviction under disk pressure", () => {
  let disk: NodeStorage;
  const swept: boolean[] = [];
  const orphans = {
    sweep: async ({ urgent = false } = {}) => {
      swept.push(urgent);
      return [];
    },
  } as unknown as Orphans;
  const full = (pct: number) =>
    storageFrom(
      { total_bytes: 100 * MIB, used_bytes: pct * MIB, volume_count: 0, snapshot_count: 0 },
      1,
    );
  const evictionsFor = (name: Node, isInTouch = () => true) => {
    disk = full(90);
    const { cleanup, files } = sides[name];
    return createEvictions({
      clock: realClock,
      nodeId: name,
      records: records(),
      store: {
        find: (id: string) => (files.has(id) ? ({} as never) : undefined),
        diskBytes: () => undefined,
      },
      cleanup,
      orphans,
      meter: {
        thresholds: STORAGE_THRESHOLDS,
        latest: () => disk,
        measure: async () => disk,
      },
      log: recordedLog(),
      isInTouch,
    });
  };

  it("deletes unreferenced artifacts, oldest first, and only as many as needed", async () => {
    await artifact("rfs-new", { unreferenced_at: "2026-01-01T00:30:00.000Z" });
    await artifact("rfs-old", { unreferenced_at: AT });
    await artifact("rfs-used");
    await template("tpl-1", { artifact_id: "rfs-used", desired_nodes: ["a"] });
    for (const id of ["rfs-new", "rfs-old", "rfs-used"]) await publishHolding("a", id);
    const evictions = evictionsFor("a");
    expect(evictions.due()).toEqual([
      expect.objectContaining({ node_id: "a", artifact_id: "rfs-old", kind: "unreferenced" }),
    ]);
    await evictions.relieve();
    expect([...sides.a.files.keys()]).toEqual(["rfs-new", "rfs-used"]);
    expect(swept.at(-1)).toBe(true);
    await evictions.reclaim(100 * MIB);
    expect([...sides.a.files.keys()]).toEqual(["rfs-used"]);
    disk = full(80);
    expect(evictions.due()).toEqual([]);
  });

  it("serves concurrent requests for space one after the other", async () => {
    const ids = ["rfs-1", "rfs-2", "rfs-3"];
    for (const id of ids) {
      await artifact(id, { unreferenced_at: AT });
      await publishHolding("a", id);
    }
    let active = 0;
    const peak: number[] = [];
    removal = async () => {
      peak.push(++active);
      for (let turn = 0; turn < 20; turn++) await new Promise((next) => setImmediate(next));
      active--;
      if (peak.length === 1) throw new Error("io error");
    };
    const evictions = evictionsFor("a");
    await Promise.all(ids.map(() => evictions.reclaim(10 * MIB)));
    expect(peak.every((count) => count === 1)).toBe(true);
    expect(sides.a.files.size).toBe(0);
  });

  it("deletes nothing while this node disagrees with another", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    await evictionsFor("a", () => false).relieve();
    expect(sides.a.files.size).toBe(1);
  });

  it("lets a write retry while a member joins, until too little is left to remove", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    let isJoining = true;
    const evictions = evictionsFor("a", () => !isJoining);
    expect(await evictions.reclaim(100 * MIB)).toBe(true);
    expect(sides.a.files.size).toBe(1);
    isJoining = false;
    expect(await evictions.reclaim(100 * MIB)).toBe(false);
    expect(sides.a.files.size).toBe(0);
  });

  it("lets a write retry if a member has joined during the attempt", async () => {
    await artifact("rfs-1", { unreferenced_at: AT });
    await publishHolding("a", "rfs-1");
    let isJoining = false;
    removal = async () => void (isJoining = true);
    expect(await evictionsFor("a", () => !isJoining).reclaim(100 * MIB)).toBe(true);
  });

  it("deletes a spare copy of a referenced artifact, but never the last one", async () => {
    await artifact("rfs-1");
    await template("tpl-1", { artifact_id: "rfs-1", desired_nodes: [] });
    await publishHolding("a", "rfs-1");
    await publishHolding("b", "rfs-1");
    await Promise.all([evictionsFor("a").relieve(), evictionsFor("b").relieve()]);
    const left = (["a", "b"] as const).filter((name) => sides[name].files.has("rfs-1"));
    expect(left).toHaveLength(1);
    for (const name of left) await evictionsFor(name).reclaim(100 * MIB);
    expect(sides[left[0] ?? "a"].files.has("rfs-1")).toBe(true);
    expect(getArtifact("rfs-1")?.status).toBe("READY");
  });

  it.each([
    ["is down", () => void down.add("b")],
    ["is drained, and may be removed next", () => void drained.add("b")],
    ["was removed", () => void removed.add("b")],
    ["has lost its file, whatever its fact says", () => sides.b.files.clear()],
  ])("does not count a copy whose node %s", async (_name, spoil) => {
    await artifact("rfs-1");
    await template("tpl-1", { artifact_id: "rfs-1" });
    await publishHolding("a", "rfs-1");
    await publishHolding("b", "rfs-1");
    spoil();
    await evictionsFor("a").reclaim(100 * MIB);
    expect(sides.a.files.has("rfs-1")).toBe(true);
  });

  it("keeps artifacts that a template needs here or a job works on", async () => {
    for (const id of ["rfs-1", "rfs-2"]) {
      await artifact(id);
      await publishHolding("a", id);
      await publishHolding("b", id);
    }
    await template("tpl-1", { artifact_id: "rfs-1", desired_nodes: ["a"] });
    await put("job", "j-1", aJob({ job_id: "j-1", artifact_id: "rfs-2" }));
    await evictionsFor("a").reclaim(100 * MIB);
    expect([...sides.a.files.keys()]).toEqual(["rfs-1", "rfs-2"]);
  });
});
