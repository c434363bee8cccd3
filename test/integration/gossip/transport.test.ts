import { afterEach, expect, test } from "vitest";
import { AppError } from "../../../src/domain/index.ts";
import type { Transport } from "../../../src/gossip/ports/ports.ts";
import { PeerWorld, addressBook, bytes, makeMembers, text, until } from "../../support/p2p.ts";

const world = new PeerWorld();
afterEach(() => world.end());

const SOON = { timeoutMs: 10_000 };
const echo = (peer: Transport): void => {
  peer.handle("ask", (_from, body) => Promise.resolve(body));
};

const pair = async (): Promise<[Transport, Transport]> => {
  const [one, two] = await world.cluster(2);
  if (one === undefined || two === undefined) throw new Error("two were asked for");
  return [one, two];
};

test("a published message reaches all other members, with its signer", async () => {
  const peers = await world.cluster(4);
  const [first] = peers;
  const heard = peers.map((peer) => {
    const list: string[] = [];
    peer.subscribe("changes", (from, body) => {
      list.push(`${from} ${text(body)}`);
      return "accept";
    });
    return list;
  });
  await until(async () => {
    await first?.publish("changes", bytes("a change"));
    return heard.slice(1).every((list) => list.length > 0);
  });
  expect(new Set(heard.slice(1).flat())).toEqual(new Set([`${first?.peerId} a change`]));
  expect(heard[0]).toEqual([]);
  expect(peers[1]?.counters()["changes:accepted"]).toBe(heard[1]?.length);
});

test("with all members connected, each gets a message once, with its sender", async () => {
  const peers = await world.cluster(4);
  const heard = peers.map((peer) => {
    const list: string[] = [];
    peer.subscribe("changes", (from, body) => {
      list.push(`${from} ${text(body)}`);
      return "accept";
    });
    return list;
  });
  // The streams are open once every member has received something.
  await until(async () => {
    await peers[0]?.publish("changes", bytes("first"));
    return heard.slice(1).every((list) => list.length > 0);
  });
  const words = Array.from({ length: 50 }, (_, at) => `change ${at}`);
  for (const word of words) await peers[0]?.publish("changes", bytes(word));
  await until(() => heard.slice(1).every((list) => list.at(-1)?.endsWith(" change 49")));
  const expected = words.map((word) => `${peers[0]?.peerId} ${word}`);
  for (const list of heard.slice(1)) {
    expect(list.filter((one) => one.includes("change"))).toEqual(expected);
  }
});

/** Four members. The first and the last lack each other's address, so their link is broken. */
async function withBrokenLink() {
  const peers = [await world.peer(), await world.peer(), await world.peer(), await world.peer()];
  const [sender, , , far] = peers as [Transport, Transport, Transport, Transport];
  const heard = peers.map((peer) => {
    const addresses = addressBook(peers);
    if (peer === sender) addresses.set(far.peerId, []);
    if (peer === far) addresses.set(sender.peerId, []);
    peer.setMembers(addresses, new Map());
    const list: string[] = [];
    peer.subscribe("changes", (from, body) => {
      if (from === sender.peerId) list.push(text(body));
      return "accept";
    });
    return list;
  });
  await until(() => peers.map((peer) => peer.connections().length).join() === "2,3,3,2");
  const countRelayed = () => peers.map((peer) => peer.counters()["request:relay"] ?? 0);
  return { sender, far, heard, countRelayed };
}

const WORDS = Array.from({ length: 20 }, (_, at) => `change\n${at}`);

test("one member takes messages across a broken link, and each member gets them once", async () => {
  const { sender, heard, countRelayed } = await withBrokenLink();
  for (const word of WORDS) await sender.publish("changes", bytes(word));
  await until(() => heard.slice(1).every((list) => list.length >= WORDS.length));
  expect(heard).toEqual([[], WORDS, WORDS, WORDS]);
  expect(countRelayed().sort()).toEqual([0, 0, 20, 20]);
});

test("no way is sought to a dead member, until it is up again", async () => {
  const { sender, far, heard, countRelayed } = await withBrokenLink();
  let isDead = true;
  sender.followLiveness?.({
    isUp: (peer) => !isDead || peer !== far.peerId,
    isLinkBroken: () => false,
  });
  for (const word of WORDS) await sender.publish("changes", bytes(word));
  await until(() => heard[1]?.length === WORDS.length);
  expect(countRelayed()).toEqual([0, 0, 0, 0]);
  isDead = false;
  await sender.publish("changes", bytes("back"));
  await until(() => heard.slice(1).every((list) => list.includes("back")));
  expect(heard).toEqual([[], [...WORDS, "back"], [...WORDS, "back"], ["back"]]);
});

test("gossipsub crosses a broken link to a member that takes no relayed messages", async () => {
  const { sender, far, heard } = await withBrokenLink();
  far.handle("relay", () => Promise.reject(new AppError("not_found")));
  // Gossip is unreliable: a message sent before the other's subscription is known is lost.
  await until(async () => {
    await sender.publish("changes", bytes("a change"));
    return heard[3]?.includes("a change") === true;
  });
});

test("a relay refuses a request without a header, or for a peer that it does not reach", async () => {
  const [one, two] = await pair();
  const relay = (request: string) => one.request(two.peerId, "relay", bytes(request), SOON);
  await expect(relay("no header")).rejects.toMatchObject({ code: "wire_invalid" });
  const header = JSON.stringify({ from: one.peerId, to: "nobody", topic: "changes" });
  await expect(relay(`${header}\n`)).rejects.toMatchObject({ code: "peer_unreachable" });
});

test("publishing without any connection does not throw", async () => {
  const alone = await world.peer();
  makeMembers([alone]);
  await alone.publish("changes", bytes("to nobody"));
  expect(alone.counters()["changes:published"]).toBe(1);
});

test("a handler that throws on a message does not stop the node", async () => {
  const [one, two] = await pair();
  let calls = 0;
  two.subscribe("changes", () => {
    calls++;
    throw new Error("not for this handler");
  });
  await until(async () => {
    await one.publish("changes", bytes("first"));
    return calls > 0;
  });
  echo(two);
  expect(text(await one.request(two.peerId, "ask", bytes("alive"), SOON))).toBe("alive");
});

test("many concurrent requests in both directions each get their own response", async () => {
  const [one, two] = await pair();
  echo(one);
  echo(two);
  const requested = Array.from({ length: 500 }, (_, at) => String(at));
  const request = async (from: Transport, to: Transport) =>
    Promise.all(
      requested.map(async (n) => text(await from.request(to.peerId, "ask", bytes(n), SOON))),
    );
  const [there, back] = await Promise.all([request(one, two), request(two, one)]);
  expect(there).toEqual(requested);
  expect(back).toEqual(requested);
});

test("a request to the node itself does not use the network", async () => {
  const alone = await world.peer();
  echo(alone);
  expect(text(await alone.request(alone.peerId, "ask", bytes("me"), SOON))).toBe("me");
});

test("an error of the handler is thrown at the requesting side with code and meta", async () => {
  const [one, two] = await pair();
  two.handle("ask", () =>
    Promise.reject(new AppError("fenced", "a later leader is here", { meta: { epoch: 7 } })),
  );
  await expect(one.request(two.peerId, "ask", bytes(""), SOON)).rejects.toMatchObject({
    code: "fenced",
    message: "a later leader is here",
    meta: { epoch: 7 },
  });
});

test("a request times out if its handler never responds", async () => {
  const [one, two] = await pair();
  two.handle("ask", () => new Promise(() => undefined));
  await expect(one.request(two.peerId, "ask", bytes(""), { timeoutMs: 200 })).rejects.toMatchObject(
    { code: "peer_unreachable" },
  );
});

test("a request over the frame limit is refused, and the stream stays open", async () => {
  const [one, two] = await pair();
  echo(two);
  const huge = new Uint8Array(8 * 1024 * 1024 + 1);
  await expect(one.request(two.peerId, "ask", huge, SOON)).rejects.toMatchObject({
    code: "wire_invalid",
  });
  expect(text(await one.request(two.peerId, "ask", bytes("small"), SOON))).toBe("small");
});

test("a response over the frame limit is refused, and the stream stays open", async () => {
  const [one, two] = await pair();
  two.handle("ask", (_from, body) =>
    Promise.resolve(body.length === 0 ? new Uint8Array(8 * 1024 * 1024 + 1) : body),
  );
  await expect(one.request(two.peerId, "ask", bytes(""), SOON)).rejects.toMatchObject({
    code: "wire_invalid",
  });
  expect(text(await one.request(two.peerId, "ask", bytes("small"), SOON))).toBe("small");
});

test("a message over the limit is not published", async () => {
  const [one] = await pair();
  await expect(one.publish("changes", new Uint8Array(256 * 1024 + 1))).rejects.toMatchObject({
    code: "wire_invalid",
  });
});

test("a lost connection is dialled again and carries requests", async () => {
  const [one, two] = await pair();
  echo(two);
  await one.request(two.peerId, "ask", bytes("before"), SOON);
  let cuts = 0;
  one.onConnection((_peer, connected) => {
    if (!connected) cuts++;
  });
  // The other side disconnects a peer that it does not know as a member, like a network fault.
  two.setMembers(addressBook([two]), new Map());
  await until(() => cuts > 0);
  makeMembers([one, two]);
  await until(() => one.connections().includes(two.peerId));
  expect(text(await one.request(two.peerId, "ask", bytes("after"), SOON))).toBe("after");
});

test("a refused member pauses, and its request succeeds once it is admitted", async () => {
  const [one, two] = await pair();
  echo(two);
  const connectedAt: number[] = [];
  const response = new Promise<Uint8Array>((resolve, reject) => {
    one.onConnection((_peer, connected) => {
      if (connected) connectedAt.push(performance.now());
      // The first two attempts are refused. By then the other side has changed its mind.
      if (!connected || connectedAt.length !== 2) return;
      makeMembers([one, two]);
      one.request(two.peerId, "ask", bytes("let in"), SOON).then(resolve, reject);
    });
  });
  two.setMembers(addressBook([two]), new Map());
  expect(text(await response)).toBe("let in");
  const [first = 0, second = 0] = connectedAt;
  expect(second - first).toBeGreaterThan(900);
});

test("a request to a member that is gone ends within its timeout", async () => {
  const [one, two] = await pair();
  await two.close();
  await expect(
    one.request(two.peerId, "ask", bytes(""), { timeoutMs: 3_000 }),
  ).rejects.toMatchObject({ code: "peer_unreachable" });
});

test("requests in progress fail at once when the other side closes", async () => {
  const [one, two] = await pair();
  let arrived = 0;
  two.handle("ask", () => {
    arrived++;
    return new Promise(() => undefined);
  });
  const requested = one.request(two.peerId, "ask", bytes(""), { timeoutMs: 60_000 });
  const refused = expect(requested).rejects.toMatchObject({ code: "peer_unreachable" });
  await until(() => arrived === 1);
  const began = performance.now();
  await two.close();
  // The request's timeout is much longer.
  expect(performance.now() - began).toBeLessThan(30_000);
  await refused;
});

test("an address in use is a configuration error that names the address", async () => {
  const [address = ""] = (await world.peer()).addresses();
  await expect(world.peer({ listen: [address] })).rejects.toMatchObject({
    code: "config_invalid",
    message: expect.stringContaining(address) as string,
  });
});

test("an address may end with the peer id, both for dialling and in members' records", async () => {
  const [one, two] = [await world.peer(), await world.peer({ admitUnauthenticated: () => true })];
  echo(two);
  const full = two.addresses().map((address) => `${address}/p2p/${two.peerId}`);
  expect(await one.dial(full, SOON)).toBe(two.peerId);
  const three = await world.peer();
  two.setMembers(addressBook([two, three]), new Map());
  three.setMembers(new Map([[two.peerId, full]]), new Map());
  expect(text(await three.request(two.peerId, "ask", bytes("x"), SOON))).toBe("x");
});
