/** Counts the messages of 100 nodes. figures.md has the printed counts. */
import { beforeAll, expect, it } from "vitest";
import { RESYNC_MS } from "../../src/system/work/work-queue.ts";
import { scaled } from "../support/time-scale.ts";
import { CountedCluster } from "./counted-cluster.ts";

const NODES = 100;
const LIFETIME_MS = 500;
const COUNTED_S = 2;
const LIMIT = { timeout: scaled(900_000) };

interface Load {
  readonly perSecond?: number;
  readonly warmS?: number;
  /** The sandboxes go to this many nodes in turn. */
  readonly starters?: number;
  /** Each sandbox has a name, and its project has a quota. */
  readonly isClaimed?: boolean;
}

let cluster: CountedCluster;
let unnamed: Awaited<ReturnType<typeof count>>;
let names = 0;

/** Returns the messages for one start and deletion, including the probes. */
async function count(title: string, options: Load = {}) {
  const { perSecond = 20, warmS = 0.75, starters = NODES - 1, isClaimed = false } = options;
  const { network } = cluster;
  // All nodes have started together, so their periodic work would fall into one count as a whole.
  // That work withdraws the facts of deleted sandboxes, with one message from each node.
  const untilResyncMs = RESYNC_MS - (cluster.world.now % RESYNC_MS);
  if (untilResyncMs < 1_000 * (warmS + COUNTED_S)) await cluster.pass(untilResyncMs + 500);
  let slowestMs = 0;
  const load = Promise.all(
    Array.from({ length: (warmS + COUNTED_S) * perSecond }, async (_, number) => {
      await cluster.sleep((1_000 * number) / perSecond);
      const [node, beganMs] = [number % starters, cluster.world.now];
      const { sandbox_id } = await (isClaimed
        ? cluster.run(node, { name: `box-${names++}` }, "limited")
        : cluster.run(node));
      slowestMs = Math.max(slowestMs, Math.round(cluster.world.now - beganMs));
      await cluster.sleep(LIFETIME_MS);
      await cluster.delete(node, sandbox_id);
    }),
  );
  await cluster.pass(1_000 * warmS);
  [network.counts, network.bytes] = [{}, 0];
  await cluster.pass(1_000 * COUNTED_S);
  const each = (total: number) => Math.round(total / COUNTED_S / perSecond);
  const of = Object.entries(network.counts).map(([name, all]) => [name, each(all)] as const);
  const messages = each(Object.values(network.counts).reduce((sum, some) => sum + some));
  const counted = { messages, bytes: each(network.bytes), of: Object.fromEntries(of) };
  await cluster.finish(load);
  console.log(title, JSON.stringify({ ...counted, slowestMs }));
  return { ...counted, slowestMs };
}

beforeAll(async () => {
  cluster = await CountedCluster.start(NODES);
  await cluster.pass(3_000);
  unnamed = await count("unnamed");
}, LIMIT.timeout);

it("tells each member of an unnamed sandbox's states, and asks no member", () => {
  expect(unnamed.messages).toBeLessThan(4.5 * NODES);
});

it("needs a tenth of the messages when one node starts all sandboxes", LIMIT, async () => {
  // A node begins to collect its facts after about 20 sandboxes.
  const { messages } = await count("unnamed, on one node", { starters: 1, warmS: 2 });
  expect(messages).toBeLessThan(0.3 * NODES);
});

it("asks only the arbiter for a name and a quota, also beside a dead member", LIMIT, async () => {
  const claimed = await count("named, under a quota", { isClaimed: true });
  expect([claimed.of["name-directory"], claimed.of["quotas"]]).toEqual([2, 2]);
  const { name } = cluster.nodes[NODES - 1]!;
  cluster.nodes[NODES - 1]!.crash();
  await cluster.until(() => cluster.nodes.every(({ daemon }) => daemon?.state.isUp(name) !== true));
  for (const [before, after] of [
    [unnamed, await count("unnamed, beside a dead member")],
    [claimed, await count("named, under a quota, beside a dead member", { isClaimed: true })],
  ] as const) {
    expect(after.messages).toBeLessThan(1.1 * before.messages);
    expect(after.bytes).toBeLessThan(1.1 * before.bytes);
  }
});

it("starts 1,000 sandboxes a second with names and a quota, at 40 messages", LIMIT, async () => {
  const load = { perSecond: 1_000, warmS: 3, isClaimed: true };
  const { messages, slowestMs } = await count("1,000 a second, named, under a quota", load);
  expect(messages).toBeLessThanOrEqual(40);
  expect(slowestMs).toBeLessThan(1_000);
});
