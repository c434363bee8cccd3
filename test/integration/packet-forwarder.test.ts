/** The packets' thread between the driver's real links. The test takes the part of the guests. */
import { once } from "node:events";
import { connect } from "node:net";
import { afterAll, afterEach, beforeEach, expect, test } from "vitest";
import { realRandom } from "../../src/system/random.ts";
import { ThreadForwarder } from "../../src/daemon/packets/thread-forwarder.ts";
import { SwitchLink } from "../../src/runtime/agent/switch-link.ts";
import { type GuestMessages, type SwitchPort, toSwitchMessage } from "../../src/domain/index.ts";
import { realClock } from "../../src/system/clock.ts";
import { compileSource } from "../support/compile.ts";
import { silentLog } from "../support/ui-site.ts";

const compiled = await compileSource("daemon/packets/packet-thread.ts");
let forwarder: ThreadForwarder;
let awaited: string[];
let outbound: string[];
let onIdle: (() => void) | undefined;

beforeEach(() => {
  [awaited, outbound] = [[], []];
  const after = (_ms: number, callback: () => void) => {
    onIdle = callback;
    return { cancel: () => (onIdle = undefined) };
  };
  const clock = { ...realClock, after };
  forwarder = new ThreadForwarder({ clock, random: realRandom, log: silentLog, ...compiled });
  forwarder.serve({
    onWaiting: (id) => awaited.push(id),
    onOutbound: (nodeId, networkId, bytes) =>
      outbound.push(`${nodeId} ${networkId} ${read(bytes)}`),
  });
});
afterEach(() => forwarder.close());
afterAll(compiled.remove);

function packet(source: number, destination: number, text: string, length = 100): Buffer {
  const bytes = Buffer.alloc(length, " ");
  bytes[0] = 0x45;
  bytes.writeUInt32BE(source, 12);
  bytes.writeUInt32BE(destination, 16);
  bytes.write(text, length - text.length);
  return bytes;
}

const read = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1", 20).trim();

const addPort = (id: string, address: number, networkId = "lan", more?: Partial<SwitchPort>) =>
  forwarder.setPort(id, {
    networks: new Map([[address, networkId]]),
    bytesPerS: 0,
    isRunning: true,
    ...more,
  });

async function openLink(id: string) {
  const link = new SwitchLink(await forwarder.findAddress(id));
  const received: string[] = [];
  const guest = { backlog: () => 0, send: (bytes: Uint8Array) => void received.push(read(bytes)) };
  const ended = new Promise<void>((resolve) => link.deliverTo(guest as GuestMessages, resolve));
  const expectReceived = (...texts: string[]) => expect.poll(() => received).toEqual(texts);
  return { send: link.send, received, ended, expectReceived };
}

function join(...port: Parameters<typeof addPort>) {
  addPort(...port);
  return openLink(port[0]);
}

test("packets of any size reach the member with their address, and only in its network", async () => {
  const [a, b, other] = [await join("a", 1), await join("b", 2), await join("other", 2, "wan")];
  a.send(packet(3, 2, "forged source"));
  a.send(Buffer.from("too short"));
  a.send(packet(1, 9, "nobody"));
  a.send(packet(1, 2, "large", 65_535));
  a.send(packet(1, 2, "small"));
  await b.expectReceived("large", "small");
  other.send(packet(2, 1, "another network"));
  other.send(packet(2, 2, "own"));
  await other.expectReceived("own");
  b.send(packet(2, 1, "back"));
  await a.expectReceived("back");
  expect(outbound).toEqual([]);
});

test("only packets for other nodes reach the main thread, and none is sent on again", async () => {
  forwarder.setRoutes("lan", new Map([[7, "far"]]));
  const a = await join("a", 1);
  forwarder.receive("lan", packet(8, 7, "in transit"));
  forwarder.receive("lan", packet(7, 1, "in"));
  await a.expectReceived("in");
  a.send(packet(1, 7, "out"));
  await expect.poll(() => outbound).toEqual(["far lan out"]);
});

test("a running guest without a link is reported, and gets its first 16 packets later", async () => {
  const a = await join("a", 1);
  addPort("asleep", 2);
  addPort("paused", 3, "lan", { isRunning: false });
  await forwarder.settled();
  const texts = Array.from({ length: 20 }, (_, index) => String(index));
  for (const text of texts) for (const to of [2, 3]) a.send(packet(1, to, text));
  a.send(packet(1, 1, "done"));
  await a.expectReceived("done");
  await (await openLink("asleep")).expectReceived(...texts.slice(0, 16));
  await expect.poll(() => awaited).toEqual(Array(16).fill("asleep"));
});

test("a hold drops the packets of its network alone", async () => {
  const networks = new Map([
    [1, "lan"],
    [2, "wan"],
  ]);
  const a = await join("a", 1, "lan", { networks });
  forwarder.setHeld(["lan"]);
  await forwarder.settled();
  a.send(packet(1, 1, "held"));
  a.send(packet(2, 2, "free"));
  await a.expectReceived("free");
  forwarder.setHeld([]);
  await forwarder.settled();
  a.send(packet(1, 1, "released"));
  await a.expectReceived("free", "released");
});

test("a limited guest receives only its burst at once", async () => {
  const [a, b] = [await join("a", 1), await join("b", 2, "lan", { bytesPerS: 1_000 })];
  b.send(packet(2, 1, "linked"));
  await a.expectReceived("linked");
  for (const text of "12345") a.send(packet(1, 2, text, 60_000));
  a.send(packet(1, 2, "small"));
  await b.expectReceived("1", "2", "small");
});

test("an address that passes to another guest stays in use when the first one leaves", async () => {
  const [a, old, next] = [await join("a", 1), await join("old", 2), await join("next", 2)];
  forwarder.setPort("old", undefined);
  await old.ended;
  a.send(packet(1, 2, "hello"));
  await next.expectReceived("hello");
});

test("a connection with a wrong token or a wrong length is closed", async () => {
  addPort("a", 1);
  const { path, token } = await forwarder.findAddress("a");
  const wrongLength = Buffer.concat([toSwitchMessage(Buffer.from(token)), Buffer.alloc(4, 255)]);
  for (const bytes of [toSwitchMessage(Buffer.from("wrong")), wrongLength]) {
    const socket = connect({ path }).resume();
    socket.write(bytes);
    await once(socket, "close");
  }
  await expect(forwarder.findAddress("b")).rejects.toThrow("sandbox b is in no network");
});

test("connections without a token displace each other, and no link", async () => {
  addPort("a", 1);
  addPort("b", 2);
  const early = await openLink("a");
  // A connection is a link only when the thread has read its token.
  early.send(packet(1, 1, "linked"));
  await early.expectReceived("linked");
  const { path } = await forwarder.findAddress("a");
  const silent = Array.from({ length: 300 }, () => connect({ path }).resume());
  await expect.poll(() => silent.filter(({ closed }) => closed)).toHaveLength(44);
  (await openLink("b")).send(packet(2, 1, "late"));
  await early.expectReceived("linked", "late");
  for (const socket of silent) socket.destroy();
});

test("the thread ends without ports, and the next one has all settings", async () => {
  forwarder.setRoutes("lan", new Map([[7, "far"]]));
  addPort("a", 1);
  const socket = connect({ path: (await forwarder.findAddress("a")).path }).resume();
  await once(socket, "connect");
  forwarder.setPort("a", undefined);
  onIdle?.();
  await new Promise((resolve) => socket.on("error", resolve).on("close", resolve));
  (await join("b", 2)).send(packet(2, 7, "out"));
  await expect.poll(() => outbound).toEqual(["far lan out"]);
});

function tcpPacket(source: number, destination: number, text: string): Buffer {
  const bytes = packet(source, destination, text);
  bytes[9] = 6;
  return bytes;
}

type Link = Awaited<ReturnType<typeof openLink>>;

/** Only a packet that takes a shortcut arrives before `send` returns. */
function arrivesAtOnce(from: Link, to: Link, bytes: Buffer): boolean {
  const before = to.received.length;
  from.send(bytes);
  return to.received.length > before;
}

async function joinWithShortcut() {
  const [a, b] = [await join("a", 1), await join("b", 2)];
  await expect.poll(() => arrivesAtOnce(a, b, tcpPacket(1, 2, "early"))).toBe(true);
  return [a, b] as const;
}

test("TCP between the links of one thread takes a shortcut, but only with its addresses", async () => {
  const [a, b] = await joinWithShortcut();
  expect(arrivesAtOnce(a, b, tcpPacket(3, 2, "forged source"))).toBe(false);
  expect(arrivesAtOnce(a, b, tcpPacket(1, 9, "nobody"))).toBe(false);
  expect(arrivesAtOnce(a, b, packet(1, 2, "no TCP"))).toBe(false);
  await expect.poll(() => b.received.filter((one) => one !== "early")).toEqual(["no TCP"]);
});

test.each<[string, () => void]>([
  ["a hold", () => forwarder.setHeld(["lan"])],
  ["the sender's move to another network", () => addPort("a", 1, "wan")],
  ["the receiver's move to another network", () => addPort("b", 2, "wan")],
  ["the receiver's removal", () => forwarder.setPort("b", undefined)],
  ["another guest with the receiver's address", () => addPort("next", 2)],
  ["a limit of the sender", () => addPort("a", 1, "lan", { bytesPerS: 1_000_000 })],
  ["a limit of the receiver", () => addPort("b", 2, "lan", { bytesPerS: 1_000_000 })],
])("%s ends a shortcut before the change has settled", async (_, change) => {
  const [a, b] = await joinWithShortcut();
  change();
  await forwarder.settled();
  expect(arrivesAtOnce(a, b, tcpPacket(1, 2, "late"))).toBe(false);
});

test("a shortcut comes back after a hold, and a limited guest gets none", async () => {
  const [a, b] = await joinWithShortcut();
  forwarder.setHeld(["lan"]);
  forwarder.setHeld([]);
  const slow = await join("slow", 3, "lan", { bytesPerS: 1_000_000 });
  a.send(tcpPacket(1, 3, "first"));
  await slow.expectReceived("first");
  // The switch sends shortcuts in order, so one to the limited guest would precede this one.
  await expect.poll(() => arrivesAtOnce(a, b, tcpPacket(1, 2, "again"))).toBe(true);
  expect(arrivesAtOnce(a, slow, tcpPacket(1, 3, "second"))).toBe(false);
});
