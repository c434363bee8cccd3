/** What guests share in the proxy: its threads, its connections and its lookups. */
import { once } from "node:events";
import { connect, createServer, type Socket } from "node:net";
import { afterAll, expect, onTestFinished, test, vi } from "vitest";
import { serverTrustPaths } from "../../src/images/source/search-paths.ts";
import {
  ConnectionBudget,
  createBudget,
  setGuestCount,
} from "../../src/daemon/proxy/connection-budget.ts";
import { NameCache } from "../../src/daemon/proxy/name-cache.ts";
import { ThreadProxy } from "../../src/daemon/proxy/proxy.ts";
import { realClock } from "../../src/system/clock.ts";
import { compileSource } from "../support/compile.ts";
import { listenLocally } from "../support/secret-server.ts";
import { recordedLog } from "../support/storage.ts";
import { scaled } from "../support/time-scale.ts";

const WAIT = { timeout: scaled(10_000) };
const compiled = await compileSource("daemon/proxy/proxy-thread.ts");
const echoPort = await listenLocally(
  createServer((socket) => socket.on("error", () => undefined).pipe(socket)),
);
afterAll(compiled.remove);

function startProxy(threads: number, maxConnections: number) {
  const node = { mode: "open", allow: [], deny: [], hosts: [] } as const;
  const proxy = new ThreadProxy({
    clock: realClock,
    log: recordedLog(),
    nodeNetwork: { current: () => node, onChange: () => undefined },
    trust: serverTrustPaths({}, { ca_file: "", registry_ca_file: "" }),
    threads,
    maxConnections,
    entry: compiled.entry,
  });
  proxy.serve({
    findPolicy: async (guestId) => ({ guestId, secrets: [] }),
    onRequest: () => undefined,
  });
  onTestFinished(() => proxy.close());
  let count = 0;
  return async () => {
    const token = String(count++).padStart(32, "t");
    let remove!: () => void;
    const port = await new Promise<number>((resolve) => (remove = proxy.watchPort(token, resolve)));
    proxy.assign(token, token);
    return { token, port, remove };
  };
}

type Guest = Awaited<ReturnType<ReturnType<typeof startProxy>>>;

/** @returns undefined if the proxy refuses the connection */
async function open({ token, port }: Guest): Promise<Socket | undefined> {
  const socket = connect(port, "127.0.0.1");
  socket.write(Buffer.from([...Buffer.from(token), 10, 0, 2, 2, echoPort >> 8, echoPort & 255, 1]));
  socket.write(Buffer.alloc(8));
  const echoed = once(socket, "data").then(() => socket);
  const closed = once(socket, "close").then(() => undefined);
  return Promise.race([echoed, closed]).catch(() => undefined);
}

async function openAll(guest: Guest): Promise<number> {
  let count = 0;
  while ((await open(guest)) !== undefined) count++;
  return count;
}

test("guests are spread over the threads, which share the connections and their reserve", async () => {
  const addGuest = startProxy(2, 100);
  const [first, second] = [await addGuest(), await addGuest()];
  expect(second.port).toBe(first.port);
  const other = await vi.waitFor(async () => {
    const guest = await addGuest();
    if (guest.port === first.port) guest.remove();
    expect(guest.port).not.toBe(first.port);
    return guest;
  }, WAIT);
  expect([await openAll(first), await openAll(other), await openAll(second)]).toEqual([50, 16, 16]);
  const more = [await openAll(await addGuest()), await openAll(await addGuest())];
  expect(more).toEqual([16, 2]);
  first.remove();
  second.remove();
  await vi.waitFor(async () => expect(await open(other)).toBeDefined(), WAIT);
});

test("the reserve grows with the guests, so few guests may use more than half of the connections", () => {
  const shared = createBudget(16_384, 1);
  const countAllowed = (guests: number) => {
    const budget = new ConnectionBudget(shared, 0);
    budget.clear();
    setGuestCount(shared, guests);
    let count = 0;
    while (budget.take() !== undefined && budget.allows(1_000)) count++;
    return count;
  };
  expect([14, 2_000].map(countAllowed)).toEqual([15_136, 8_192]);
});

test("guests share a lookup and its result for a while, but no failure", async () => {
  const world = { now: 0, fails: true, queries: 0 };
  const names = new NameCache({ monotonic: () => world.now }, async () => {
    world.queries++;
    if (world.fails) throw new Error("no such name");
    return ["192.0.2.1"];
  });
  await expect(names.lookUp("a.test")).rejects.toThrow("no such name");
  world.fails = false;
  await Promise.all([names.lookUp("a.test"), names.lookUp("a.test")]);
  expect([await names.find("a.test"), world.queries]).toEqual([["192.0.2.1"], 2]);
  world.now += 10_000;
  expect(names.find("a.test")).toBeUndefined();
});
