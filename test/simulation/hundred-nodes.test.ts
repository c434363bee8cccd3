/** Counts the messages of 100 nodes for 20 sandboxes a second. figures.md has the printed counts. */
import { beforeAll, expect, it } from "vitest";
import { RESYNC_MS } from "../../src/system/work/work-queue.ts";
import { scaled } from "../support/time-scale.ts";
import { CountedCluster } from "./counted-cluster.ts";

const NODES = 100;
const PER_SECOND = 20;
const LIFETIME_MS = 500;
const COUNTED_S = 2;
const LIMIT = { timeout: scaled(240_000) };

interface Load {
  /** The sandboxes go to this many nodes in turn. */
  readonly starters?: number;
  readonly isNamed?: boolean;
  readonly project?: string;
}

let cluster: CountedCluster;
let unnamed: Awaited<ReturnType<typeof count>>;

/** Returns the messages for one start and deletion, including the probes. */
async function count(title: string, { starters = NODES - 1, isNamed = false, project }: Load = {}) {
  const { network } = cluster;
  // A node begins to collect its facts after about 20 sandboxes.
  const warmS = starters === 1 ? 2 : 0.75;
  // All nodes have started together, so their periodic work would fall into one count as a whole.
  // That work withdraws the facts of deleted sandboxes, with one message from each node.
  const untilResyncMs = RESYNC_MS - (cluster.world.now % RESYNC_MS);
  if (untilResyncMs < 1_000 * (warmS + COUNTED_S)) await cluster.pass(untilResyncMs + 500);
  const load = Promise.all(
    Array.from({ length: (warmS + COUNTED_S) * PER_SECOND }, async (_, number) => {
      await cluster.sleep((1_000 * number) / PER_SECOND);
      const request = isNamed ? { name: `box-${number}` } : {};
      const { sandbox_id } = await cluster.run(number % starters, request, project);
      await cluster.sleep(LIFETIME_MS);
      await cluster.delete(number % starters, sandbox_id);
    }),
  );
  await cluster.pass(1_000 * warmS);
  [network.counts, network.bytes] = [{}, 0];
  await cluster.pass(1_000 * COUNTED_S);
  const each = (total: number) => Math.round(total / COUNTED_S / PER_SECOND);
  const channels = Object.entries(network.counts).map(([name, all]) => [name, each(all)] as const);
  const messages = channels.reduce((sum, [, some]) => sum + some, 0);
  const result = { messages, bytes: each(network.bytes), of: Object.fromEntries(channels) };
  console.log(title, JSON.stringify(result));
  await cluster.finish(load);
  return result;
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
  const { messages } = await count("unnamed, on one node", { starters: 1 });
  expect(messages).toBeLessThan(0.3 * NODES);
});

it("asks each member once for a name", LIMIT, async () => {
  const { messages } = await count("named", { isNamed: true });
  expect(messages - unnamed.messages).toBeLessThan(2.2 * NODES);
});

it("asks each member once for a quota", LIMIT, async () => {
  const { messages } = await count("under a quota", { project: "limited" });
  expect(messages - unnamed.messages).toBeLessThan(2.2 * NODES);
});

it("adds at most a tenth for a dead member", LIMIT, async () => {
  const both = { isNamed: true, project: "limited" };
  const named = await count("named, under a quota", both);
  expect(named.messages - unnamed.messages).toBeLessThan(4.2 * NODES);
  const { name } = cluster.nodes[NODES - 1]!;
  cluster.nodes[NODES - 1]!.crash();
  await cluster.until(() => cluster.nodes.every(({ daemon }) => daemon?.state.isUp(name) !== true));
  for (const [before, after] of [
    [unnamed, await count("unnamed, beside a dead member")],
    [named, await count("named, under a quota, beside a dead member", both)],
  ] as const) {
    expect(after.messages).toBeLessThan(1.1 * before.messages);
    expect(after.bytes).toBeLessThan(1.1 * before.bytes);
  }
});
