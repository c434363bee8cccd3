/** Tests scans, rescans and baselines of compat between two daemons. */
import { beforeEach, describe, expect, it } from "vitest";
import { createCompat, type Compat } from "../../../../../src/daemon/control/replicas/compat.ts";
import {
  createFacts,
  createRecords,
  type Facts,
} from "../../../../../src/daemon/control/records/records.ts";
import { CompatScanWorker } from "../../../../../src/daemon/control/replicas/compat-scan.ts";
import {
  AppError,
  CLUSTER,
  getCompatMatrix,
  type NodeFact,
  type ReplicaStatus,
} from "../../../../../src/domain/index.ts";
import { openCatalog, type OpenedCatalog } from "../../../../../src/storage/index.ts";
import { aNode, aReplica } from "../../../../support/fake-http-service.ts";
import {
  manualClock,
  memoryDatabase,
  realClock,
  recordedLog,
  templateEntry,
  waitFor,
} from "../../../../support/storage.ts";
import { createQueues } from "../../../../support/work.ts";

type Handler = (from: string, body: Uint8Array) => Promise<Uint8Array>;

interface Host {
  readonly facts: Facts;
  readonly worker: CompatScanWorker;
  readonly compat: Compat;
  /** The versions that its runtime would boot now. They are published when a scan is requested. */
  boots: Partial<NodeFact>;
}

let catalog: OpenedCatalog;
let down: Set<string>;
let hosts: Map<string, Host>;
let clock: ReturnType<typeof manualClock>;

const versions = { guest_image_version: "g1", agent_version: "a1", kernel_version: "k1" };
const host = (id: string): Host => hosts.get(id) as Host;
const stored = (id: string, template = "tpl-1") =>
  catalog.get(id, "replica", template)?.value as ReplicaStatus;
const putReplica = (id: string, change: Partial<ReplicaStatus> = {}, template = "tpl-1") =>
  host(id).facts.put("replica", template, {
    ...aReplica({ node_id: id, compat_status: "OK", compat_policy: "STRICT", ...versions }),
    ...change,
  });
const publish = (id: string) => {
  const node = aNode({ node_id: id, node_ip: `ip-${id}`, ...host(id).boots });
  return host(id).facts.put("node", id, node);
};

function openHost(id: string, handlers: Map<string, Handler>): Host {
  const facts = createFacts(catalog, clock, id);
  const worker = new CompatScanWorker({
    queues: createQueues(clock),
    catalog,
    facts,
    clock,
    log: recordedLog(),
  });
  const registers = { update: () => Promise.reject(new Error("no record is written here")) };
  const all = () => [...hosts.keys()].sort();
  const get = (nodeId: string) => {
    const fact = catalog.get(nodeId, "node", nodeId)?.value;
    return fact === undefined ? undefined : { ...fact, healthy: !down.has(nodeId) };
  };
  const compat = createCompat({
    clock,
    catalog,
    records: createRecords(catalog, registers),
    nodes: {
      self: id,
      all: () => all().flatMap((one) => get(one) ?? []),
      get,
      isMember: (one) => hosts.has(one),
      wasRemoved: () => false,
      onChange: () => () => undefined,
    },
    members: {
      self: id,
      findPeer: (one: string) => one,
      // The tests use only these two.
    } as never,
    transport: {
      handle: (_protocol: string, handler: Handler) => handlers.set(id, handler),
      request: (to: string, _protocol: string, body: Uint8Array) => {
        if (down.has(to)) throw new AppError("peer_unreachable", `${to} does not respond`);
        return handlers.get(to)?.(id, body);
      },
    } as never,
    scanner: worker,
    publishNode: () => publish(id),
  });
  return { facts, worker, compat, boots: versions };
}

beforeEach(async () => {
  down = new Set();
  clock = manualClock();
  catalog = await openCatalog({
    dir: "unused",
    log: recordedLog(),
    clock: realClock,
    openDatabase: async () => memoryDatabase(),
  });
  await catalog.merge([templateEntry("tpl-1", 1)]);
  const handlers = new Map<string, Handler>();
  hosts = new Map();
  for (const id of ["a", "b"]) hosts.set(id, openHost(id, handlers));
  for (const id of ["a", "b"]) {
    await publish(id);
    await putReplica(id);
  }
});

describe("scans of a node", () => {
  it("writes only verdicts that changed, with the time", async () => {
    await putReplica("a", { guest_image_version: "g0" }, "tpl-2");
    const before = stored("a");
    expect(await host("a").worker.scan()).toEqual({
      node_id: "a",
      healthy: true,
      scanned: 2,
      changed: 1,
      stale: 1,
      unknown: 0,
    });
    expect(stored("a")).toBe(before);
    expect(stored("a", "tpl-2")).toMatchObject({
      compat_status: "STALE",
      compat_checked_unix: Math.floor(clock.now() / 1_000),
    });
    expect(await host("a").worker.scan()).toMatchObject({ changed: 0, stale: 1 });
  });

  it("runs at start and when a version changes, once for several changes in a row", async () => {
    await putReplica("a", { guest_image_version: "g0" });
    host("a").worker.queue.start();
    expect(clock.fire()).toBeLessThan(1_000);
    expect(clock.timers).toHaveLength(0);
    await waitFor(() => stored("a").compat_status === "STALE");
    let writes = 0;
    const unsubscribe = catalog.subscribe((entry) => {
      if (entry.kind === "replica") writes++;
    });
    for (const guest_image_version of ["g2", "g3", "g0"]) {
      host("a").boots = { ...versions, guest_image_version };
      await publish("a");
    }
    expect(clock.fire()).toBeLessThan(1_000);
    expect(clock.timers).toHaveLength(0);
    await waitFor(() => stored("a").compat_status === "OK");
    expect(writes).toBe(1);
    unsubscribe();
    await host("a").worker.queue.stop();
  });

  it("starts one more scan for all requests that arrive during a scan", async () => {
    const { worker } = host("a");
    await putReplica("a", { guest_image_version: "g0" });
    const first = worker.scan();
    const [second, third] = [worker.scan(), worker.scan()];
    expect(second).not.toBe(first);
    expect(third).toBe(second);
    expect(await first).toMatchObject({ changed: 1, stale: 1 });
    expect(await second).toMatchObject({ changed: 0, stale: 1 });
  });

  it("leaves a replica alone that is being redone meanwhile", async () => {
    await putReplica("a", { guest_image_version: "g0" });
    const making = host("a").facts.put("replica", "tpl-1", {
      ...stored("a"),
      status: "FAILED",
      phase: "SNAPSHOTTING",
    });
    expect(await host("a").worker.scan()).toMatchObject({ changed: 0 });
    await making;
    expect(stored("a")).toMatchObject({ status: "FAILED", compat_status: "OK" });
  });
});

describe("rescan over nodes", () => {
  it("refuses a request without node ids unless all_nodes is set", async () => {
    const requested = host("a").compat.rescan({ node_ids: [], all_nodes: false });
    await expect(requested).rejects.toMatchObject({ code: "invalid_request" });
  });

  it("makes each healthy node publish the versions that it would boot, and then scan", async () => {
    host("b").boots = { ...versions, guest_image_version: "g2" };
    const { nodes } = await host("a").compat.rescan({ node_ids: [], all_nodes: true });
    expect(nodes).toMatchObject([
      { node_id: "a", scanned: 1, stale: 0 },
      { node_id: "b", scanned: 1, changed: 1, stale: 1 },
    ]);
    expect(stored("b").compat_status).toBe("STALE");
  });

  it("counts replicas on a node that is down as UNKNOWN, unless they were STALE", async () => {
    await putReplica("b", { compat_status: "STALE" }, "tpl-2");
    down.add("b");
    const { nodes } = await host("a").compat.rescan({ node_ids: ["ip-b"], all_nodes: false });
    expect(nodes).toEqual([
      { node_id: "b", healthy: false, scanned: 2, changed: 0, stale: 1, unknown: 1 },
    ]);
    const { templates } = host("a").compat.matrix({});
    expect(templates[0]?.nodes[1]).toMatchObject({ node_id: "b", compat_status: "UNKNOWN" });
  });

  it("refuses an unknown node before it scans any other", async () => {
    const requested = host("a").compat.rescan({ node_ids: ["a", "c"], all_nodes: false });
    await expect(requested).rejects.toMatchObject({ code: "node_not_found" });
  });
});

describe("adopting baselines", () => {
  const legacy = { guest_image_version: "", agent_version: "", compat_status: "UNKNOWN" } as const;

  it("records the node's versions only for UNKNOWN replicas, not for STALE ones", async () => {
    await putReplica("a", { guest_image_version: "g0", compat_status: "STALE" });
    await putReplica("b", legacy);
    const { compat } = host("a");
    expect(await compat.adopt("tpl-1")).toEqual({
      template_id: "tpl-1",
      updated: 1,
      nodes: ["b"],
    });
    expect(stored("a")).toMatchObject({ guest_image_version: "g0", compat_status: "STALE" });
    expect(stored("b")).toMatchObject({ ...versions, compat_status: "OK" });
    expect(await compat.adopt("tpl-1")).toMatchObject({ updated: 0 });
  });

  it("fails with template_not_found for an unknown template", async () => {
    const requested = host("a").compat.adopt("tpl-9");
    await expect(requested).rejects.toMatchObject({ code: "template_not_found" });
  });
});

it("the compat matrix is paged, and its summary counts all rows", async () => {
  for (const id of ["tpl-2", "tpl-3"]) await catalog.merge([templateEntry(id, 1)]);
  const { compat } = host("a");
  const first = compat.matrix({ limit: 2 });
  expect(first.templates.map((row) => row.template_id)).toEqual(["tpl-1", "tpl-2"]);
  const next = compat.matrix({ limit: 2, next_token: first.next_token ?? "" });
  expect(next.templates.map((row) => row.template_id)).toEqual(["tpl-3"]);
  expect(next.next_token).toBeUndefined();
  expect(next.summary).toEqual(first.summary);
  expect(() => compat.matrix({ next_token: "?" })).toThrow("invalid next_token");
});

it("the totals of the matrix follow every change, as if it was computed anew", async () => {
  const { compat } = host("a");
  const expectWhole = () => {
    const nodes = ["a", "b"].flatMap((id) => catalog.get(id, "node", id)?.value ?? []);
    const { hasMore: _no, ...whole } = getCompatMatrix({
      templates: [...catalog.list("template")].flatMap(({ value }) => value ?? []),
      nodes: nodes.map((node) => ({ ...node, healthy: !down.has(node.node_id) })),
      replicas: catalog.list("replica"),
    });
    expect(compat.matrix({})).toEqual(whole);
  };
  expectWhole();
  await putReplica("a", { guest_image_version: "g0" });
  expectWhole();
  await catalog.merge([templateEntry("tpl-0", 1)]);
  expectWhole();
  host("b").boots = { ...versions, guest_image_version: "g2" };
  await publish("b");
  expectWhole();
  down.add("b");
  expectWhole();
  await catalog.merge([{ owner: CLUSTER, kind: "template", id: "tpl-1", version: 2 }]);
  expectWhole();
  expect(compat.matrix({ status: "MISSING" }).templates).toHaveLength(1);
});
