import { expect, test } from "vitest";
import { AppError } from "../../../../src/domain/index.ts";
import { createWarnings } from "../../../../src/gossip/members/warnings.ts";
import { createWelcome, type WelcomeDeps } from "../../../../src/gossip/members/welcome.ts";
import { HostClock, Timeline } from "../../../support/fake-net-membership.ts";
import { MemberNet } from "../../../support/members.ts";
import { quietLog } from "../../../support/p2p.ts";

const ROUND_MS = 20_000;

function setUp(peers: readonly string[], isVerified = true, first: Record<string, AppError> = {}) {
  const copies: string[] = [];
  const identity = {
    isVerified: () => isVerified,
    markVerified: async () => void (isVerified = true),
  };
  const line = new Timeline();
  const clock = new HostClock(line);
  const warnings = createWarnings({ clock, log: quietLog });
  const responses = new Map(Object.entries(first));
  const contacted: string[] = [];
  const welcome = createWelcome({
    catalog: { subscribe: () => () => undefined },
    clock,
    log: quietLog,
    // Random choices always take the first peer.
    random: { bytes: (count: number) => new Uint8Array(count) },
    members: {
      self: "me",
      findNode: (peer: string) => `node-${peer}`,
      has: () => true,
      config: () => undefined,
      onChange: () => () => undefined,
    },
    transport: {
      peerId: "self",
      addresses: () => [],
      connections: () => peers,
      onConnection: () => () => undefined,
    },
    admission: {
      onHello: () => () => undefined,
      hello: async (peer: string) => {
        contacted.push(peer);
        const error = responses.get(peer);
        if (error !== undefined) throw error;
      },
    },
    warnings,
    onCopy: (error: AppError) => copies.push(error.code),
    identity,
  } as unknown as WelcomeDeps);
  welcome.start();
  return { line, warnings, responses, contacted, welcome, copies, identity };
}

test("the start sends a hello to all connected peers, and each round to a random one", async () => {
  const { line, contacted, welcome } = setUp(["a", "b", "c"]);
  expect(contacted.splice(0)).toEqual(["a", "b", "c"]);
  await line.run(2 * ROUND_MS + 2_000);
  expect(contacted).toEqual(["a", "a"]);
  welcome.stop();
});

test("a peer with a problem gets a hello in each round until the problem is gone", async () => {
  const { line, warnings, responses, contacted, welcome } = setUp(["a", "b", "c"]);
  await line.run(1);
  contacted.length = 0;
  const skew = { code: "clock_skew", node_id: "node-c", detail: "", advice: "" } as const;
  warnings.raise("asked node-c", skew);
  responses.set("c", new AppError("clock_skew", "the clocks are 7200 s apart"));
  await line.run(ROUND_MS + 2_000);
  expect(contacted).toEqual(["c", "a"]);
  expect(warnings.list()).toMatchObject([{ code: "clock_skew", node_id: "node-c" }]);
  responses.clear();
  await line.run(ROUND_MS);
  expect(warnings.list()).toEqual([]);
  await line.run(ROUND_MS);
  expect(contacted).toEqual(["c", "a", "c", "a", "a"]);
  welcome.stop();
});

test("a node that may run twice sends hellos to all peers until one responds", async () => {
  const away = new AppError("peer_unreachable");
  const set = setUp(["a", "b"], false, { a: away, b: away });
  const { line, responses, contacted, welcome, copies, identity } = set;
  await line.run(1);
  expect(contacted).toEqual(["a", "b"]);
  await line.run(7_000);
  expect(contacted).toEqual(["a", "b", "a", "b"]);
  expect(identity.isVerified()).toBe(false);
  // The peer's clock differs, but it has compared the identities.
  responses.set("a", new AppError("clock_skew"));
  await line.run(7_000);
  expect(identity.isVerified()).toBe(true);
  expect(copies).toEqual([]);
  welcome.stop();
});

test("of two daemons with one identity, the one at a new location stops", async () => {
  const conflict = new AppError("identity_copied", "two", { meta: { newcomer: false } });
  for (const isVerified of [true, false]) {
    const { line, welcome, copies } = setUp(["a"], isVerified, { a: conflict });
    await line.run(ROUND_MS + 2_000);
    expect(copies.includes("identity_copied")).toBe(!isVerified);
    welcome.stop();
  }
});

test("warnings about a member end when it is removed", async () => {
  const net = new MemberNet();
  const a = await net.found("a");
  const b = await net.join(a, "b");
  await net.until("b to vote", () => a.config().voters.nodes.length === 2);
  b.clock.skewMs = 3_600_000;
  await net.until("a warning", () => a.cluster.warnings.list().length > 0);
  await net.run(a.cluster.admission.removeMember("b"));
  expect(a.cluster.warnings.list()).toEqual([]);
  await net.line.run(3 * ROUND_MS);
  expect(a.cluster.warnings.list()).toEqual([]);
  await net.stop();
});
