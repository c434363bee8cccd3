import { expect, test } from "vitest";
import { isAppError } from "../../../../src/domain/index.ts";
import { createHello } from "../../../../src/gossip/members/hello.ts";
import { createWarnings } from "../../../../src/gossip/members/warnings.ts";
import type { Transport } from "../../../../src/gossip/ports/ports.ts";
import { hostDeps, Net } from "../../../support/fake-net-membership.ts";
import { text } from "../../../support/p2p.ts";

/**
 * Sets up the members a and b. `start` starts one more daemon with b's identity, and `connected`
 * lists the daemons that a has a connection to, oldest first.
 */
function setUp() {
  const net = new Net();
  const clusters: Record<string, string | undefined> = { a: "c1", b: "c1" };
  const connected: string[] = [];
  const host = (name: string, { isInDoubt = false } = {}) => {
    const config = () => {
      const cluster_id = clusters[name === "a" ? "a" : "b"];
      return (cluster_id === undefined ? undefined : { cluster_id, removed: {} }) as never;
    };
    const deps = hostDeps(net, name, ["a", "b"], config);
    const transport: Transport = {
      ...deps.transport,
      // Two members that dial at the same moment have two connections.
      connectionsTo: () => (name === "a" ? connected.map((one) => `p${one}`) : ["pa", "pa"]),
      request: (to, protocol, body, options) =>
        deps.transport.request(options.connection ?? to, protocol, body, options),
    };
    const hello = createHello({ ...deps, transport, bootId: name, isInDoubt: () => isInDoubt });
    transport.handle("join", (_from, body) =>
      hello.respond(name === "a" ? "pb" : "pa", JSON.parse(text(body)) as never),
    );
    const say = async () => {
      const verdict = hello.request("pa", { timeoutMs: 4_000 }).then(
        () => "well",
        (error: unknown) => {
          if (!isAppError(error, "identity_copied")) throw error;
          return error.meta["newcomer"] === true ? "newcomer" : "conflict";
        },
      );
      await net.line.run(5_000);
      return verdict;
    };
    if (name !== "a") connected.push(name);
    return { hello, parts: deps, say };
  };
  const a = host("a");
  const b = host("b");
  const heard: (string | undefined)[] = [];
  a.hello.onHeard = (_peer, problem) => heard.push(problem?.code);
  const start = async (...choices: Parameters<typeof host>) => {
    await net.line.run(1_000);
    return host(...choices);
  };
  return { net, a, b, clusters, heard, connected, start };
}

test("a restarted daemon is not taken for a copy, also while its old connection lasts", async () => {
  const { net, b, start, connected, heard } = setUp();
  expect(await b.say()).toBe("well");
  net.down.add("pb");
  const next = await start("next");
  expect(await next.say()).toBe("well");
  connected.shift();
  expect(await next.say()).toBe("well");
  expect(heard).toEqual([undefined, undefined, undefined]);
});

test.each([
  ["is closed", ["next"]],
  ["still lasts", ["b", "next"]],
])("a late hello of an exited daemon is no conflict when its connection %s", async (_, open) => {
  const { net, a, start, connected, heard } = setUp();
  net.down.add("pb");
  const next = await start("next");
  connected.splice(0, 2, ...open);
  expect(await next.say()).toBe("well");
  const late = a.hello.respond("pb", {
    v: 1,
    type: "hello",
    cluster_id: "c1",
    boot_id: "b",
    now: a.parts.clock.now(),
  });
  await net.line.run(5_000);
  await late;
  expect(await next.say()).toBe("well");
  expect(heard).toEqual([undefined, undefined]);
});

test("two daemons that replace each other's connection are found", async () => {
  const { b, start, connected, heard } = setUp();
  expect(await b.say()).toBe("well");
  const copy = await start("copy");
  connected.splice(0, 2, "copy");
  expect(await copy.say()).toBe("well");
  connected.splice(0, 1, "b");
  expect(await b.say()).toBe("conflict");
  connected.splice(0, 1, "copy");
  expect(await copy.say()).toBe("conflict");
  expect(heard).toEqual([undefined, undefined, "identity_copied", "identity_copied"]);
});

test("two connections to one daemon cost one request each, and one connection none", async () => {
  const { net, b, connected } = setUp();
  expect(await b.say()).toBe("well");
  expect(net.messages).toBe(2);
  connected.push("b");
  expect(await b.say()).toBe("well");
  expect(net.messages).toBe(2 + 6);
});

test("a second daemon with the same identity learns at once that it came second", async () => {
  const { b, start, connected, heard } = setUp();
  expect(await b.say()).toBe("well");
  expect(await (await start("copy")).say()).toBe("newcomer");
  connected.pop();
  // The first daemon learns it too, but only once, as the copy is gone by then.
  expect(await b.say()).toBe("conflict");
  expect(await b.say()).toBe("well");
  expect(heard).toEqual([undefined, "identity_copied", "identity_copied", undefined]);
});

test("a copy that passed while the original was silent is found at its next hello", async () => {
  const { net, start } = setUp();
  const copy = await start("copy");
  net.down.add("pb");
  expect(await copy.say()).toBe("well");
  net.down.clear();
  expect(await copy.say()).toBe("newcomer");
});

test("the daemon that started first stays, whatever its connection and the wall clocks", async () => {
  const { b, start, connected } = setUp();
  const copy = await start("copy");
  copy.parts.clock.skewMs = -3_600_000;
  connected.reverse();
  expect([await b.say(), await copy.say()]).toEqual(["conflict", "newcomer"]);
});

test("neither daemon has to exit while slow responses hide which came first", async () => {
  const { net, b, start } = setUp();
  const copy = await start("copy");
  net.delayMs = () => 900;
  expect([await b.say(), await copy.say()]).toEqual(["conflict", "conflict"]);
  net.delayMs = () => 5;
  expect([await b.say(), await copy.say()]).toEqual(["conflict", "newcomer"]);
});

test("a daemon with an unverified identity does not displace one that started later", async () => {
  const { start, connected } = setUp();
  connected.pop();
  const moved = await start("moved", { isInDoubt: true });
  const home = await start("home");
  expect([await home.say(), await moved.say()]).toEqual(["conflict", "newcomer"]);
});

test("both sides report a member of 0.4.0, until it restarts with a later release", async () => {
  const { net, a, b, start, connected } = setUp();
  const value = {
    features: ["handovers"],
    started_at: new Date(b.parts.clock.now() + 1).toISOString(),
  };
  Object.assign(a.parts.catalog, { get: () => ({ value }) });
  const greet = async (from: typeof a, to: string, connection = to) => {
    const options = { timeoutMs: 4_000, connection };
    const result = from.hello.request(to, options).catch((error: unknown) => error);
    await net.line.run(5_000);
    return result;
  };
  const message = expect.stringMatching(
    /node b runs 0.4.0 or earlier.*0.5.0 first.*together/,
  ) as string;
  expect(await greet(a, "pb")).toMatchObject({ code: "upgrade_incomplete", message });
  expect(await greet(b, "pa")).toMatchObject({ code: "cluster_mismatch", message });
  connected.pop();
  // The stored fact is still that of 0.4.0.
  const upgraded = await start("upgraded");
  expect(await greet(a, "pb", "pupgraded")).toMatchObject({ status: "member" });
  expect(await greet(upgraded, "pa")).toMatchObject({ status: "member" });
});

test("a member that has not entered its cluster yet is not in another one", async () => {
  const { net, a, clusters } = setUp();
  const request = async () => {
    const requested = a.hello.request("pb", { timeoutMs: 1_000 }).catch((error: unknown) => error);
    await net.line.run(1_000);
    return requested;
  };
  clusters["b"] = undefined;
  expect(await request()).toMatchObject({ code: "peer_unreachable" });
  clusters["b"] = "c2";
  expect(await request()).toMatchObject({ code: "cluster_mismatch" });
});

test("clocks an hour apart are noticed by both sides of a hello", async () => {
  const { net, a, b, heard } = setUp();
  b.parts.clock.skewMs = 3_600_000;
  const requested = b.hello.request("pa", { timeoutMs: 1_000 }).then(
    () => undefined,
    (error: unknown) => error,
  );
  await net.line.run(1_000);
  expect(await requested).toMatchObject({
    code: "clock_skew",
    meta: { difference_ms: -3_600_005 },
  });
  expect(heard).toEqual(["clock_skew"]);
  b.parts.clock.skewMs = 0;
  const again = b.hello.request("pa", { timeoutMs: 1_000 });
  await net.line.run(1_000);
  expect((await again).status).toBe("member");
  expect(heard).toEqual(["clock_skew", undefined]);
  expect(a.parts.members.findNode("pb")).toBe("b");
});

test("a warning is listed until it is cleared, and logged at most once a minute", async () => {
  const { net, a } = setUp();
  const lines: string[] = [];
  const log = {
    ...a.parts.log,
    error: (text: string) => lines.push(text),
    info: (text: string) => lines.push(text),
  };
  const warnings = createWarnings({ clock: a.parts.clock, log });
  const warning = { code: "clock_skew", node_id: "b", detail: "", advice: "" } as const;
  warnings.raise("asked b", warning);
  warnings.raise("heard b", warning);
  const [standing] = warnings.list();
  expect(warnings.list()).toHaveLength(1);
  await net.line.run(30_000);
  warnings.raise("asked b", warning);
  expect(warnings.list()[0]?.since).toBe(standing?.since);
  expect(lines).toHaveLength(1);
  await net.line.run(40_000);
  warnings.raise("asked b", warning);
  expect(lines).toHaveLength(2);
  warnings.clear("asked b");
  warnings.clear("heard b");
  expect(warnings.list()).toEqual([]);
});
