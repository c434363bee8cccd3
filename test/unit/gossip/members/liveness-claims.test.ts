/** Tests one failure detector among stubs: which claims it believes, publishes and takes back. */
import { expect, test } from "vitest";
import type { LivenessClaim, LivenessState } from "../../../../src/domain/index.ts";
import { createLiveness } from "../../../../src/gossip/members/liveness.ts";
import { hostDeps, memorySettings, Net } from "../../../support/fake-net-membership.ts";

interface Message {
  readonly incarnation?: number;
  readonly target?: string;
  readonly claims: readonly LivenessClaim[];
}

const encode = (body: object) => new TextEncoder().encode(JSON.stringify({ v: 1, ...body }));
const decode = (body: Uint8Array) => JSON.parse(new TextDecoder().decode(body)) as Message;

/**
 * `n0` runs the real detector. `n1` and the others respond to every probe and record what they
 * receive.
 */
async function detector(size: number) {
  const net = new Net();
  const nodes = Array.from({ length: size }, (_, index) => `n${index}`);
  const catalog = memorySettings();
  const probed: { node: string; message: Message }[] = [];
  const news: LivenessClaim[] = [];
  const stubs = new Map(
    nodes.slice(1).map((node) => {
      const { transport } = hostDeps(net, node, nodes);
      transport.handle("probe", async (_, body) => {
        probed.push({ node, message: decode(body) });
        return encode({ ok: true, incarnation: 0, claims: [] });
      });
      transport.subscribe("liveness", (from, body) => {
        if (from === "pn0") news.push(...decode(body).claims);
        return "accept";
      });
      return [node, transport] as const;
    }),
  );
  const states: [string, LivenessState, number][] = [];
  const make = () => {
    const deps = hostDeps(net, "n0", nodes, undefined, catalog);
    const liveness = createLiveness(deps);
    liveness.onChange((node, state) => states.push([node, state, net.line.at]));
    liveness.start();
    return { parts: deps, liveness };
  };
  /** Publishes a claim from `from`; `origin` is the node that made it first. */
  const say = async (
    from: string,
    node: string,
    state: LivenessState,
    incarnation: number,
    origin = from,
  ) => {
    await stubs
      .get(from)
      ?.publish("liveness", encode({ claims: [{ node, state, incarnation, origin }] }));
    await net.line.run(10);
  };
  /** The incarnation that n0 reports when it is probed. */
  const incarnation = async () => {
    const body = encode({ incarnation: 0, claims: [] });
    const response = stubs.get("n1")?.request("pn0", "probe", body, { timeoutMs: 500 });
    await net.line.run(20);
    return decode((await response) ?? new Uint8Array()).incarnation ?? -1;
  };
  const cut = (node: string) => {
    net.cut.add(`pn0>p${node}`);
    net.cut.add(`p${node}>pn0`);
  };
  const host = make();
  return { net, probed, news, states, make, say, incarnation, cut, ...host };
}

/** Returns a member that n0 has just probed and will not probe again before all others. */
async function probedFirst({ net, probed }: Awaited<ReturnType<typeof detector>>) {
  await net.line.run(1_500);
  return probed[0]!.node;
}

test("an accused node refutes with a higher incarnation, and publishes that at once", async () => {
  const { net, say, incarnation, news } = await detector(4);
  await net.line.run(100);
  const before = await incarnation();
  await say("n1", "n0", "suspect", before + 4);
  const after = await incarnation();
  expect(after).toBe(before + 5);
  expect(news).toContainEqual({ node: "n0", state: "alive", incarnation: after, origin: "n0" });
  // Claims that are already refuted, or say that the node is alive, need no response.
  await say("n2", "n0", "dead", before);
  await say("n2", "n0", "alive", after);
  expect(await incarnation()).toBe(after);
});

test("a claim with an impossible incarnation is ignored", async () => {
  const { net, say, incarnation, liveness } = await detector(4);
  await net.line.run(100);
  const before = await incarnation();
  // To refute it, n0 would need a number that does not fit in a message.
  await say("n1", "n0", "dead", 2 ** 48);
  expect(await incarnation()).toBe(before);
  await say("n1", "n2", "dead", 2 ** 48);
  expect(liveness.getState("n2")).toBe("alive");
});

test("a refutation survives a restart: the next start has a higher incarnation", async () => {
  const { net, say, incarnation, liveness, make } = await detector(4);
  await net.line.run(100);
  await say("n1", "n0", "dead", 41);
  expect(await incarnation()).toBe(42);
  liveness.stop();
  make();
  await net.line.run(100);
  expect(await incarnation()).toBe(43);
});

test("only a higher incarnation ends a suspicion and prevents the declaration", async () => {
  const world = await detector(40);
  const { net, say, states, liveness } = world;
  const suspect = await probedFirst(world);
  world.cut(suspect);
  const witness = suspect === "n1" ? "n2" : "n1";
  await say(witness, suspect, "suspect", 0);
  expect(liveness.getState(suspect)).toBe("suspect");
  await say(witness, suspect, "alive", 0, suspect);
  expect(liveness.getState(suspect)).toBe("suspect");
  await say(witness, suspect, "alive", 1, suspect);
  expect(liveness.getState(suspect)).toBe("alive");
  await net.line.run(12_000);
  expect(states.filter(([node, state]) => node === suspect && state === "dead")).toEqual([]);
});

test("a dead node returns only with a higher incarnation, also through others", async () => {
  const world = await detector(40);
  const { say, liveness } = world;
  const gone = await probedFirst(world);
  world.cut(gone);
  const witness = gone === "n1" ? "n2" : "n1";
  await say(witness, gone, "dead", 3);
  expect(liveness.getState(gone)).toBe("dead");
  await say(witness, gone, "alive", 3, gone);
  expect(liveness.getState(gone)).toBe("dead");
  await say(witness, gone, "alive", 4, gone);
  expect(liveness.getState(gone)).toBe("alive");
});

test.each([
  { accusers: 1, times: 1, seconds: 6.45 },
  { accusers: 1, times: 5, seconds: 6.45 },
  { accusers: 2, times: 1, seconds: 4.73 },
  { accusers: 4, times: 1, seconds: 3 },
])(
  "a suspicion by $accusers of 40 nodes, $times times each, lasts $seconds s",
  async ({ accusers, times, seconds }) => {
    const world = await detector(40);
    const { net, say, states } = world;
    const suspect = await probedFirst(world);
    world.cut(suspect);
    const others = ["n1", "n2", "n3", "n4", "n5"].filter((node) => node !== suspect);
    for (const from of others.slice(0, accusers)) {
      for (let time = 0; time < times; time++) await say(from, suspect, "suspect", 0);
    }
    await net.line.run(12_000);
    const at = (state: LivenessState) =>
      states.find(([node, now]) => node === suspect && now === state)?.[2] ?? Number.NaN;
    expect((at("dead") - at("suspect")) / 1_000).toBeCloseTo(seconds, 1);
  },
);

test("a node that slept gives its suspects the whole time again", async () => {
  const world = await detector(40);
  const { net, say, states, liveness, parts: deps } = world;
  const suspect = await probedFirst(world);
  world.cut(suspect);
  const witness = suspect === "n1" ? "n2" : "n1";
  await say(witness, suspect, "suspect", 0);
  deps.clock.frozen = true;
  await net.line.run(60_000);
  deps.clock.thaw();
  await net.line.run(2_000);
  expect(liveness.getState(suspect)).toBe("suspect");
  await say(witness, suspect, "alive", 1, suspect);
  await net.line.run(12_000);
  expect(states.filter(([, state]) => state === "dead")).toEqual([]);
});

test("a node that slept during a probe accuses nobody because of it", async () => {
  const world = await detector(5);
  const { net, probed, states, news, parts: deps } = world;
  await net.line.run(9_000);
  world.cut("n1");
  const before = probed.length;
  const isProbed = () => probed.slice(before).some(({ message }) => message.target === "n1");
  for (let ms = 0; ms < 10_000 && !isProbed(); ms++) await net.line.run(1);
  expect(isProbed()).toBe(true);
  // The helpers got the requests, but their responses are lost while the node sleeps.
  deps.clock.frozen = true;
  net.down.add("pn0");
  await net.line.run(30_000);
  net.down.delete("pn0");
  net.cut.clear();
  deps.clock.thaw();
  await net.line.run(10_000);
  expect(states).toEqual([]);
  expect(news).toEqual([]);
});

test("helpers prevent the suspicion of a node that only this one cannot reach", async () => {
  const world = await detector(5);
  const { net, probed, states } = world;
  await net.line.run(9_000);
  world.cut("n1");
  await net.line.run(30_000);
  expect(probed.filter(({ message }) => message.target === "n1").length).toBeGreaterThan(6);
  expect(states).toEqual([]);
});
