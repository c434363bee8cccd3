/** Tests the decision between nodes, over a network that reorders requests and responses. */
import { setImmediate as nextTurn } from "node:timers/promises";
import { describe, expect, test } from "vitest";
import {
  cacheHolding,
  runningHolding,
  templateHolding,
  uploadHolding,
  type Holding,
} from "../../../../../src/daemon/control/quotas/holdings.ts";
import {
  Quotas,
  type OwnHoldings,
  type QuotaDeps,
} from "../../../../../src/daemon/control/quotas/quotas.ts";
import type { TemplateSize } from "../../../../../src/daemon/control/quotas/template-sizes.ts";
import type { AppError, Quota, SandboxSummary } from "../../../../../src/domain/index.ts";

const NAMES = ["a", "b", "c"];
type Listener = (...event: unknown[]) => void;
type Handler = (peer: string, body: Uint8Array) => Promise<Uint8Array>;

/** Lists the arbiters in a node's view. */
type Arbiters = (self: string) => string[];
const ignore = () => () => undefined;

function createCluster(listArbiters: Arbiters, quota: Quota, seed = 1) {
  const random = () => (seed = (seed * 48_271) % 2_147_483_647) / 2_147_483_647;
  const delay = async () => {
    for (let turns = Math.floor(random() * 6); turns > 0; turns--) await nextTurn();
  };
  const world = {
    time: 0,
    requests: 0,
    cutOff: "",
    inventory: [] as SandboxSummary[],
    livenessListeners: [] as Listener[],
    eventListeners: [] as Listener[],
  };
  const handlers = new Map<string, Handler>();
  let serial = 0;
  const nodes = NAMES.map((self, index) => {
    const holdings: Holding[] = [];
    const templates: TemplateSize[] = [];
    const own: OwnHoldings = {
      sum: () => holdings,
      measure: async () => undefined,
      dropCache: async () => 0,
    };
    const quotas = new Quotas({
      findHoldings: () => own,
      listArbiters: () => listArbiters(self),
      members: {
        self,
        nodes: () => NAMES,
        others: () => NAMES.filter((one) => one !== self),
        findPeer: String,
        onChange: ignore,
      },
      liveness: {
        isUp: () => true,
        onChange: (listener: Listener) => world.livenessListeners.push(listener),
      },
      hub: { subscribe: (listener: Listener) => world.eventListeners.push(listener) },
      factDeposits: { collect: async () => undefined },
      transport: {
        handle: (_protocol: string, handler: Handler) => handlers.set(self, handler),
        async request(to: string, _protocol: string, body: Uint8Array) {
          world.requests++;
          if ([self, to].includes(world.cutOff)) throw new Error("no route");
          await delay();
          return handlers.get(to)!(self, body).finally(delay);
        },
      },
      projects: { find: () => quota, read: async () => quota, onChange: ignore },
      inventory: { projectSandboxes: () => world.inventory, projectVolumes: () => [] },
      templateSizes: { list: () => templates },
      // The hosts' clocks are hours apart.
      clock: { now: () => index * 3_600_000, monotonic: () => world.time, sleep: delay },
    } as unknown as QuotaDeps);
    const start = async (): Promise<AppError | undefined> => {
      await delay();
      const sandbox = {
        sandbox_id: `sb-${serial++}`,
        status: "RUNNING",
        cpu_count: 2,
        memory_mib: 512,
      } as const;
      const holding = runningHolding(sandbox);
      const work = async () => {
        await delay();
        holdings.push(holding);
        await delay();
      };
      return quotas.within("acme", { holdings: [holding], starts: 1 }, work).then(
        () => undefined,
        (error: unknown) => error as AppError,
      );
    };
    return { quotas, own, holdings, templates, start };
  });
  const startEverywhere = (each: number) =>
    Promise.all(nodes.flatMap(({ start }) => Array.from({ length: each }, start)));
  return { world, a: nodes[0]!, b: nodes[1]!, c: nodes[2]!, startEverywhere };
}

const granted = (results: readonly unknown[]) => results.filter((one) => one === undefined).length;

describe.each<[string, Arbiters]>([
  ["no arbiter", () => []],
  ["the arbiter a", () => ["a", "b"]],
  ["the arbiter b", () => ["b", "c"]],
  ["two arbiters", (self) => [self === "c" ? "b" : "a"]],
  ["an arbiter that one node does not use", (self) => (self === "b" ? [] : ["a"])],
])("with %s", (_, arbiters) => {
  const cluster = (quota: Quota, seed?: number) => createCluster(arbiters, quota, seed);

  test("a second wave of claims gets exactly what the first has left", async () => {
    for (let seed = 1; seed <= 40; seed++) {
      const { a, startEverywhere } = cluster({ max_sandboxes: 6 }, seed);
      await a.start();
      const waves = [await startEverywhere(1), await startEverywhere(2)];
      expect(waves.map(granted), `seed ${seed}`).toEqual([3, 2]);
    }
  });

  test.each<[Quota, number]>([
    [{ max_sandboxes: 1 }, 1],
    [{ max_sandboxes: 7 }, 7],
    [{ max_sandboxes: 18 }, 18],
    [{ max_memory_mib: 2_100 }, 4],
    [{ max_cpus: 5 }, 2],
    [{ max_starts_per_minute: 5 }, 5],
    [{ max_sandboxes: 0 }, 0],
  ])("nodes that are asked at once grant exactly what %o allows", async (quota, count) => {
    for (let seed = 1; seed <= 40; seed++) {
      expect(granted(await cluster(quota, seed).startEverywhere(6)), `seed ${seed}`).toBe(count);
    }
  });

  test("a refusal names the limit and the use", async () => {
    const { a, b } = cluster({ max_memory_mib: 1_000 });
    await a.start();
    expect(await b.start()).toMatchObject({
      code: "quota_exceeded",
      message:
        "project acme may have 1000.0 MiB of memory (max_memory_mib); it has 512.0 MiB of memory, " +
        "and this needs 512.0 MiB of memory",
      meta: { project: "acme", quota: "max_memory_mib", limit: 1_000, used: 512, requested: 512 },
    });
  });

  test("a claim sees a disk that has just grown on another node", async () => {
    const { a, b } = cluster({ max_disk_bytes: 100 });
    b.own.measure = async () => b.holdings.splice(0, 1, uploadHolding("grown", 90));
    const claim = a.quotas.claim("acme", { holdings: [uploadHolding("new", 20)] });
    await expect(claim).rejects.toMatchObject({ meta: { used: 90, requested: 20 } });
  });

  test("cached build steps count, and are removed on any node before a claim is refused", async () => {
    const { a, b } = cluster({ max_disk_bytes: 100 });
    b.holdings.push(cacheHolding("step", 70));
    b.own.dropCache = async () => (b.holdings.pop() === undefined ? 0 : 70);
    await a.quotas.claim("acme", { holdings: [uploadHolding("first", 30)] });
    expect((await a.quotas.status("acme")).disk).toMatchObject({ builds: 70, uploads: 30 });
    expect(await a.quotas.measureFreeDisk("acme")).toBe(70);
    await a.quotas.claim("acme", { holdings: [uploadHolding("second", 30)] });
    expect((await a.quotas.status("acme")).disk).toMatchObject({ builds: 0, uploads: 60 });
  });

  test("a project without a limit for the demand costs no request", async () => {
    const { world, startEverywhere } = cluster({ max_disk_bytes: 1, max_sandboxes: null });
    expect([granted(await startEverywhere(2)), world.requests]).toEqual([6, 0]);
  });

  test("a start counts for a minute even after a deletion, and a failed one does not count", async () => {
    const { world, a, b } = cluster({ max_starts_per_minute: 1 });
    (await a.quotas.claim("acme", { holdings: [], starts: 1 })).cancel();
    expect(await a.start()).toBeUndefined();
    a.holdings.length = 0;
    world.time += 45_000;
    expect((await b.start())?.meta).toMatchObject({ retry_after_s: 15 });
    world.time += 15_000;
    expect(await b.start()).toBeUndefined();
  });

  test("each side of a partition can use up what was free before it, and no more", async () => {
    const { world, a, c, startEverywhere } = cluster({ max_sandboxes: 5 });
    for (const [node_id, node] of [
      ["a", a],
      ["c", c],
    ] as const) {
      await node.start();
      world.inventory.push({ sandbox_id: node_id, node_id, status: "RUNNING" } as SandboxSummary);
    }
    world.cutOff = "c";
    expect(granted(await startEverywhere(6))).toBe(2 * 3);
    expect((await a.start())?.message).toContain("c, which did not respond");
    world.cutOff = "";
    expect((await a.start())?.meta).toMatchObject({ limit: 5, used: 8 });
  });

  test("a template counts once, also at a node that lacks its record yet", async () => {
    const { a, b } = cluster({ max_disk_bytes: 100 });
    const demand = (id: string, bytes: number) => ({ holdings: [templateHolding(id, bytes)] });
    const record = { id: "one", kind: "template", bytes: 60 } as const;
    await a.quotas.within("acme", demand("one", 60), async () => a.templates.push(record));
    await expect(b.quotas.claim("acme", demand("two", 60))).rejects.toThrow("max_disk_bytes");
    b.templates.push(record);
    expect((await b.quotas.status("acme")).used.disk_bytes).toBe(60);
    a.templates.length = b.templates.length = 0;
    await b.quotas.claim("acme", demand("two", 100));
  });
});

describe("the arbiter", () => {
  const cluster = (quota: Quota) => createCluster(() => ["a"], quota);

  test("is the only member that is asked while the quota has room", async () => {
    const { world, b, c } = cluster({ max_sandboxes: 21, max_starts_per_minute: 100 });
    await b.start();
    world.requests = 0;
    for (let round = 0; round < 10; round++) await Promise.all([b.start(), c.start()]);
    expect([world.requests, (await c.start())?.meta["used"]]).toEqual([20, 21]);
  });

  test("grants what a deletion has freed, of which it has not heard", async () => {
    const { b, c } = cluster({ max_sandboxes: 2 });
    await Promise.all([b.start(), b.start()]);
    b.holdings.pop();
    expect(granted([await c.start(), await c.start()])).toBe(1);
  });

  test("counts a sandbox that runs without a claim", async () => {
    const { world, b, c } = cluster({ max_sandboxes: 2 });
    await b.start();
    const data = { sandbox_id: "rebooted", project: "acme", status: "RUNNING" } as const;
    c.holdings.push(runningHolding(data));
    for (const listener of world.eventListeners) listener({ type: "sandbox", data });
    expect((await b.start())?.code).toBe("quota_exceeded");
  });

  test("counts what a member has started while it was cut off", async () => {
    const { world, b, c } = cluster({ max_sandboxes: 2 });
    await b.start();
    world.cutOff = "c";
    await c.start();
    world.cutOff = "";
    for (const listener of world.livenessListeners) listener("c", "alive");
    expect((await b.start())?.code).toBe("quota_exceeded");
  });

  test("relies on the sizes of disks for a second, and only far below the limit", async () => {
    const GIB = 1024 ** 3;
    const start = { holdings: [uploadHolding("nothing", 0)], starts: 1 };
    for (const [limit, waitMs] of [
      [GIB / 2, 0],
      [10 * GIB, 1_000],
    ] as const) {
      const { world, b, c } = cluster({ max_disk_bytes: limit });
      await b.quotas.claim("acme", start);
      c.holdings.push(uploadHolding("grown", limit + 1));
      world.time += waitMs;
      await expect(b.quotas.claim("acme", start)).rejects.toThrow("max_disk_bytes");
    }
  });
});
