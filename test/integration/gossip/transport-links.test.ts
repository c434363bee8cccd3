import { Socket } from "node:net";
import os from "node:os";
import { Worker } from "node:worker_threads";
import { afterEach, expect, test, vi } from "vitest";
import type { Log } from "../../../src/domain/index.ts";
import type { Transport } from "../../../src/gossip/ports/ports.ts";
import { cable } from "../../support/cable.ts";
import { PeerWorld, addressBook, bytes, quietLog, text, until } from "../../support/p2p.ts";

const world = new PeerWorld();
const closers: (() => unknown)[] = [];
afterEach(async () => {
  vi.restoreAllMocks();
  await world.end();
  for (const close of closers.splice(0)) await close();
});

const SOON = { timeoutMs: 10_000 };
const none = new Map<string, string>();
const echo = (peer: Transport): void => {
  peer.handle("ask", (_from, body) => Promise.resolve(body));
};

/** A host with these addresses. */
function withInterfaces(addresses: readonly string[]): void {
  const all = addresses.map((address) => ({ address, family: "IPv4" }) as os.NetworkInterfaceInfo);
  vi.spyOn(os, "networkInterfaces").mockReturnValue({ eth0: all });
}

test("a host publishes its public addresses, at most eight, and no loopback address", async () => {
  const peer = await world.peer({ listen: ["/ip4/0.0.0.0/tcp/0"] });
  const hosts = () => peer.addresses().map((address) => address.split("/")[2]);
  withInterfaces(["127.0.0.1", "8.8.4.4", "10.0.0.7"]);
  expect(hosts()).toEqual(["8.8.4.4", "10.0.0.7"]);
  withInterfaces(Array.from({ length: 50 }, (_, at) => `9.9.9.${at}`));
  expect(hosts()).toHaveLength(8);
  withInterfaces(["127.0.0.1"]);
  expect(hosts()).toEqual(["127.0.0.1"]);
});

test("a member that publishes a host name is reached wherever the name leads now", async () => {
  const one = await world.peer();
  const port = one.addresses()[0]?.split("/").at(-1) ?? "";
  const name = `/dns4/localhost/tcp/${port}`;
  const two = await world.peer({ announce: [name] });
  expect(two.addresses()).toEqual([name]);
  one.setMembers(new Map([[two.peerId, []]]), none);
  two.setMembers(new Map([[one.peerId, [name]]]), none);
  await until(() => two.connections().includes(one.peerId));
});

test("an idle connection stays open", async () => {
  const { mock } = vi.spyOn(Socket.prototype, "setTimeout");
  await world.cluster(2);
  const limits = new Map(mock.contexts.map((socket, at) => [socket, mock.calls[at]?.[0]]));
  expect(limits.size).toBeGreaterThanOrEqual(2);
  expect([...limits.values()].filter((ms) => ms !== 0)).toEqual([]);
});

test("a member that was declared dead is dialled again, and the new connection is used", async () => {
  const [one, two] = [await world.peer(), await world.peer()];
  echo(one);
  echo(two);
  const line = await cable(two);
  closers.push(line.close);
  two.setMembers(new Map([[one.peerId, []]]), none);
  one.setMembers(new Map([[two.peerId, [line.address]]]), none);
  await one.request(two.peerId, "ask", bytes("before"), SOON);
  // The member was heard of recently, so the suspicion is wrong.
  one.hangUp(two.peerId);
  expect(one.connections()).toEqual([two.peerId]);
  line.cut();
  await until(() => {
    one.hangUp(two.peerId);
    return one.counters()["connection:hung_up"] === 1;
  });
  expect(text(await one.request(two.peerId, "ask", bytes("after"), SOON))).toBe("after");
  // The other side has noticed nothing: it still has the lost connection, and the new one.
  expect(text(await two.request(one.peerId, "ask", bytes("back"), SOON))).toBe("back");
});

/** A port that neither accepts nor refuses connections: packets are dropped. */
async function blackHole(): Promise<string> {
  const worker = new Worker(
    `const { parentPort } = require("node:worker_threads");
    const server = require("node:net").createServer();
    server.listen({ port: 0, host: "127.0.0.1", backlog: 1 }, () => {
      parentPort.postMessage(server.address().port);
      Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);
    });`,
    { eval: true },
  );
  closers.push(() => worker.terminate());
  const port = await new Promise<number>((resolve) => worker.once("message", resolve));
  const fillers = Array.from({ length: 4 }, () => {
    const socket = new Socket().on("error", () => undefined).connect(port, "127.0.0.1");
    closers.push(() => socket.destroy());
    return socket;
  });
  await until(() => fillers.filter(({ connecting }) => !connecting).length >= 2);
  return `/ip4/127.0.0.1/tcp/${port}`;
}

test("a dead address does not prevent the next one from being tried", async () => {
  const [one, two] = [await world.peer(), await world.peer()];
  echo(two);
  const nowhere = await blackHole();
  two.setMembers(addressBook([one, two]), none);
  one.setMembers(new Map([[two.peerId, [nowhere, ...two.addresses()]]]), none);
  expect(text(await one.request(two.peerId, "ask", bytes("x"), SOON))).toBe("x");
});

test("a member with an invalid peer id is skipped and reported, and the others are connected", async () => {
  const said: unknown[] = [];
  const log: Log = { ...quietLog, error: (_text, fields) => void said.push(fields?.["peer"]) };
  const [one, two] = [await world.peer({ log }), await world.peer()];
  const thrown: unknown[] = [];
  const onThrown = (error: unknown) => void thrown.push(error);
  process.on("uncaughtException", onThrown);
  closers.push(() => process.off("uncaughtException", onThrown));
  echo(two);
  const addresses = new Map([["no peer id", ["/ip4/127.0.0.1/tcp/1"]], ...addressBook([one, two])]);
  one.setMembers(addresses, none);
  two.setMembers(addressBook([one, two]), none);
  await until(() => one.connections().length === 1);
  expect(text(await one.request(two.peerId, "ask", bytes("x"), SOON))).toBe("x");
  expect(thrown).toEqual([]);
  expect(said).toEqual(["no peer id"]);
});

test("a request that waits for a connection fails when its member is declared dead", async () => {
  const [one, two] = [await world.peer(), await world.peer()];
  one.setMembers(new Map([[two.peerId, [await blackHole()]]]), none);
  const waiting = one.request(two.peerId, "ask", bytes("anybody?"), SOON);
  one.hangUp(two.peerId);
  await expect(waiting).rejects.toThrow("is believed dead");
});
