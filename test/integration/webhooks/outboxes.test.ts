/** Runs the webhooks of several nodes over one catalog in memory, in a time that the test moves. */
import { setImmediate as settle } from "node:timers/promises";
import { afterEach, beforeEach, describe, expect, it, vi } from "vitest";
import { createEventHub } from "../../../src/daemon/control/records/events.ts";
import type { Records } from "../../../src/daemon/control/records/records.ts";
import type { PostResult } from "../../../src/daemon/control/webhooks/ports.ts";
import { startWebhooks } from "../../../src/daemon/control/webhooks/webhooks.ts";
import { realClock } from "../../../src/system/clock.ts";
import {
  AppError,
  CLUSTER,
  WEBHOOK_LIMITS,
  EMPTY_OUTBOX,
  observeTemplate,
  restoredOutbox,
  withKnown,
  type Catalog,
  type SandboxInfo,
  type TemplateRecord,
} from "../../../src/domain/index.ts";
import type { Members, Transport } from "../../../src/gossip/index.ts";
import { Quarantine } from "../../../src/gossip/ports/quarantine.ts";
import { openCatalog } from "../../../src/storage/index.ts";
import { Chance } from "../../simulation/world.ts";
import { realRandom } from "../../support/http-app.ts";
import { withoutLimit, memoryRecords } from "../../support/records.ts";
import { memoryDatabase, recordedLog, templateValue } from "../../support/storage.ts";
import type { HookEvent } from "../../support/webhook-receiver.ts";
import { createQueues } from "../../support/work.ts";

const NODES = ["a", "b", "c"];
const MINUTE = 60_000;
const log = recordedLog();
const clock = { ...realClock, sleep: (ms: number) => (ms === 0 ? settle() : realClock.sleep(ms)) };
let chance: Chance;
const bytes = (length: number) => Uint8Array.from({ length }, () => chance.below(256));
const random = { ...realRandom, bytes };
const never = new Promise<never>(() => undefined);
let catalog: Catalog;
let records: Records;
let sent: (HookEvent & { from: string; at: number })[];
let respond: (event: HookEvent, from: string) => PostResult | Promise<PostResult>;
/** Decides whether a write fails. It is called before the write and after it. */
let isCut: () => boolean;

let writes = 0;

async function written(): Promise<void> {
  do await settle();
  while (writes > 0);
}

/** Moves the time from timer to timer. It stands still while the catalog writes. */
async function pass(ms: number): Promise<void> {
  const end = { isReached: false };
  setTimeout(() => (end.isReached = true), ms);
  for (await written(); !end.isReached; await written()) vi.advanceTimersToNextTimer();
}

const types = () => sent.map(({ type }) => type);
const put = (id: string, fields: Partial<TemplateRecord> | null = {}) =>
  records.update("template", id, () => fields && { ...templateValue(id), ...fields });
const sandbox = (sandbox_id: string, status: SandboxInfo["status"]): SandboxInfo => ({
  sandbox_id,
  status,
  template_id: "t",
  node_id: "a",
  ports: {},
  labels: {},
  timings: {},
  created_at: new Date().toISOString(),
});

async function start(nodeId: string, all = [nodeId], sandboxes: SandboxInfo[] = []) {
  let isDead = false;
  const hub = createEventHub(clock, random);
  const update: Records["update"] = async (...args) => {
    if (isDead) return never;
    if (isCut()) throw new AppError("no_quorum");
    const written = await records.update(...args);
    if (isCut()) throw new AppError("no_quorum");
    return written;
  };
  const webhooks = await startWebhooks({
    queues: createQueues(clock),
    nodeId,
    catalog,
    withinLimit: withoutLimit,
    hub,
    clock,
    random,
    log,
    records: { ...records, update },
    transport: { handle: () => undefined } as unknown as Transport,
    members: { nodes: () => all, others: () => [] } as unknown as Members,
    liveness: { isUp: () => true },
    isInTouch: () => true,
    assertMayCall: () => undefined,
    sandboxes: { list: () => sandboxes, ended: () => [] },
    meter: { attempted: () => undefined, dropped: () => undefined },
    async post({ body }) {
      if (isDead) return never;
      const event = JSON.parse(body) as HookEvent;
      sent.push({ ...event, from: nodeId, at: Date.now() });
      return respond(event, nodeId);
    },
  });
  const { service } = webhooks;
  return {
    service,
    create: () =>
      service.create({ name: "ci", url: "http://ci.invalid" }, { requestId: "r", actor: "me" }),
    tell: (info: SandboxInfo) => hub.publish("sandbox", info.sandbox_id, info),
    kill() {
      isDead = true;
      void webhooks.stop();
    },
  };
}

async function startStandalone() {
  const node = await start("a");
  await node.create();
  return node;
}

async function three() {
  const nodes = await Promise.all(NODES.map((name) => start(name, NODES)));
  await nodes[0]?.create();
  return nodes;
}

beforeEach(async () => {
  vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout", "Date", "performance"] });
  catalog = await openCatalog({ dir: "", log, clock, openDatabase: async () => memoryDatabase() });
  const merge = catalog.merge.bind(catalog);
  catalog.merge = (...args) => {
    writes++;
    return merge(...args).finally(() => writes--);
  };
  records = memoryRecords(catalog);
  chance = new Chance(0);
  [sent, respond, isCut] = [[], () => ({}), () => false];
});
afterEach(() => void vi.useRealTimers());

describe("the outboxes of a node", () => {
  it("need no timer and no data before the first webhook and after the last", async () => {
    const { create, service, tell: publish } = await start("a");
    const cost = async () => {
      const keys = [...catalog.list("cluster")].map(({ id }) => id);
      for await (const [key] of catalog.table("setting").range({ prefix: "webhook" }))
        keys.push(key);
      return [keys, vi.getTimerCount()];
    };
    await put("old");
    publish(sandbox("old", "RUNNING"));
    await pass(0);
    expect(await cost()).toEqual([[], 0]);
    await create();
    respond = () => ({ error: "down" });
    await put("new");
    publish(sandbox("sb", "RUNNING"));
    await pass(MINUTE);
    expect(await service.info("ci")).toMatchObject({ pending: 3 });
    await service.remove("ci");
    await pass(11 * MINUTE);
    expect(await cost()).toEqual([[], 0]);
  });

  it("double their pauses for about a day, and then go on with the next event", async () => {
    const { service } = await startStandalone();
    respond = ({ sequence }) => (sequence === 1 ? { error: "down" } : {});
    await put("t");
    await pass(25 * 60 * MINUTE);
    expect(types()).toEqual([...Array<string>(36).fill("template.created"), "template.ready"]);
    for (let index = 0; index < 35; index++) {
      const full = Math.min(1_000 * 2 ** index, 60 * MINUTE);
      expect((sent[index + 1]!.at - sent[index]!.at) / full).toSatisfy(
        (share: number) => share >= 0.8 && share <= 1,
      );
    }
    expect(await service.info("ci")).toMatchObject({ pending: 0, dropped: 1 });
  });

  it("find out what has happened while the daemon was gone", async () => {
    await put("t");
    const node = await start("a", ["a"], [sandbox("ends", "RUNNING"), sandbox("goes", "RUNNING")]);
    await pass(1);
    await node.create();
    await pass(MINUTE);
    node.kill();
    await put("t", null);
    await start("a", ["a"], [sandbox("ends", "STOPPED"), sandbox("new", "RUNNING")]);
    await pass(MINUTE);
    expect(sent.map(({ subject, type }) => `${subject} ${type}`).sort()).toEqual([
      "ends sandbox.stopped",
      "goes sandbox.deleted",
      "new sandbox.started",
      "t template.deleted",
    ]);
    await catalog.purge([{ owner: CLUSTER, kind: "template", id: "t" }]);
    await pass(11 * MINUTE);
    expect([...catalog.list("cluster")].map(({ id }) => id)).toEqual(["webhook-ci"]);
  });

  it("keep the newest events of a subject that has too many", async () => {
    const { service, tell: publish } = await startStandalone();
    respond = () => ({ error: "down" });
    for (let count = 0; count < 40; count++)
      publish(sandbox("sb", count % 2 ? "PAUSED" : "RUNNING"));
    await pass(MINUTE);
    expect(await service.info("ci")).toMatchObject({ pending: 32, dropped: 8 });
    [sent, respond] = [[], () => ({})];
    await pass(5 * MINUTE);
    expect(sent.map(({ sequence }) => sequence)).toEqual(
      Array.from({ length: 32 }, (_, at) => at + 9),
    );
    expect(types().slice(-2)).toEqual(["sandbox.resumed", "sandbox.paused"]);
  });

  it("drop a project's new events for a webhook that has too many of them", async () => {
    const { service, tell: publish } = await startStandalone();
    respond = () => never;
    for (let at = 0; at < WEBHOOK_LIMITS.pending.each; at++)
      publish(sandbox(`sb-${at}`, "RUNNING"));
    await pass(1_000);
    publish(sandbox("late", "RUNNING"));
    publish({ ...sandbox("theirs", "RUNNING"), project: "globex" });
    await written();
    const failures = [{ subject: "late", state: "dropped" }];
    expect(await service.info("ci")).toMatchObject({
      pending: WEBHOOK_LIMITS.pending.each + 1,
      failures,
    });
  });

  it("follow a restored template whose versions are lower than before", async () => {
    const outbox = withKnown(EMPTY_OUTBOX, observeTemplate(templateValue("t"), 1_000));
    await startStandalone();
    await records.update("outbox", "t", () => restoredOutbox(outbox));
    await put("t", { status: "FAILED" });
    await pass(MINUTE);
    expect(types()).toEqual(["template.failed"]);
  });

  it("have no event for a deletion that was refused", async () => {
    await put("t");
    await startStandalone();
    const deletion = { id: "d", node_id: "a", from_status: "READY", begun_at: "" } as const;
    await put("t", { status: "DELETING", deletion });
    await put("t");
    await put("t", { labels: { long: "x".repeat(3_000) } });
    await pass(MINUTE);
    expect(sent).toMatchObject([{ type: "template.updated", data: { labels_omitted: true } }]);
  });
});

describe("the outboxes of a cluster", () => {
  it("are sent once, also where every node believes that it is the only one up", async () => {
    const [first] = await Promise.all(NODES.map((name) => start(name)));
    await first?.create();
    respond = () => clock.sleep(9_000).then(() => ({}));
    await put("t");
    await pass(MINUTE);
    expect(types()).toEqual(["template.created", "template.ready"]);
  });

  it("are taken over from a node that dies during a request", async () => {
    const nodes = await three();
    respond = (_event, from) => {
      if (sent.length === 1) nodes[NODES.indexOf(from)]?.kill();
      return {};
    };
    await put("t");
    await pass(MINUTE);
    expect(types()).toEqual(["template.created", "template.created", "template.ready"]);
    expect(sent[1]?.id).toBe(sent[0]?.id);
  });

  it.each(NODES)("are delivered if only %s reaches the receiver", async (name) => {
    const [node] = await three();
    respond = (_event, from) => (from === name ? {} : { error: "no route" });
    await put("t");
    await pass(MINUTE);
    expect(await node?.service.info("ci")).toMatchObject({ pending: 0 });
    expect(sent.filter(({ from }) => from === name)).toHaveLength(2);
  });

  it.each([1, 2, 3, 4, 5])("lose and reorder nothing under faults, seed %i", async (seed) => {
    chance = new Chance(seed);
    const nodes = await three();
    const taken: HookEvent[] = [];
    isCut = () => chance.next() < 0.1;
    respond = async (event) => {
      const isTaken = chance.next() < 0.7 && taken.push(event) > 0;
      await clock.sleep(1 + chance.next() * 3_000);
      return isTaken ? {} : { error: "down" };
    };
    const steps = Array.from({ length: 25 }, (_, step) => ({ step: String(step) }));
    for (const labels of steps) {
      await put("t", { status: "PENDING", labels });
      await pass(chance.next() * 3_000);
      // One node stays, so that each state is seen.
      const index = Math.floor(chance.next() * 2);
      nodes[index]?.kill();
      await pass(chance.next() * 20_000);
      nodes[index] = await start(NODES[index]!, NODES);
    }
    await pass(600 * MINUTE);
    const once = taken.filter(({ id }, index) => id !== taken[index - 1]?.id);
    expect(once.map(({ sequence }) => sequence)).toEqual(once.map((_, index) => index + 1));
    expect(once.map(({ data }) => data["labels"])).toEqual(steps);
  });
});

it("a refused message of a member is not kept if it has a webhook's record", async () => {
  await startStandalone();
  const text = JSON.stringify(records.get("webhook", "ci"));
  expect(text).toMatch(/whsec_.*ci\.invalid/);
  const quarantine = new Quarantine({ clock, log });
  quarantine.add("peer", "changes", Buffer.from(text), "it is invalid");
  expect(quarantine.all()[0]?.content).toHaveLength(0);
});
