import type { Stream } from "@libp2p/interface";
import { expect, test } from "vitest";
import type { Clock } from "../../../../src/domain/index.ts";
import { DirectStreams, type Message } from "../../../../src/gossip/libp2p/direct.ts";

const settle = () => new Promise((resolve) => setImmediate(resolve));
const change = (text: string): Message => ({
  topic: "changes",
  body: new TextEncoder().encode(text),
});

/** A clock that the test advances. */
function handClock() {
  let nowMs = 0;
  let timers: { atMs: number; callback: () => void }[] = [];
  const clock: Clock = {
    now: () => nowMs,
    monotonic: () => nowMs,
    sleep: () => Promise.resolve(),
    after(ms, callback) {
      timers.push({ atMs: nowMs + ms, callback });
      return { cancel: () => undefined };
    },
  };
  const move = (ms: number) => {
    nowMs += ms;
    const due = timers.filter(({ atMs }) => atMs <= nowMs);
    timers = timers.filter(({ atMs }) => atMs > nowMs);
    for (const { callback } of due) callback();
  };
  return { clock, move };
}

/** Makes streams that record what is sent on them. Opening one waits until the test allows it. */
function setUp() {
  const { clock, move } = handClock();
  const sent: string[] = [];
  const unsent: string[] = [];
  const openings: { peer: string; resolve: () => void; reject: () => void }[] = [];
  const streamTo = (peer: string) =>
    ({
      status: "open",
      addEventListener: () => undefined,
      abort: () => undefined,
      send(bytes: Uint8Array) {
        // Skips the header of the frame.
        sent.push(`${peer} ${new TextDecoder().decode(bytes.subarray(9))}`);
        return true;
      },
    }) as unknown as Stream;
  const direct = new DirectStreams({
    clock,
    open: (peer) =>
      new Promise((resolve, reject) =>
        openings.push({
          peer,
          resolve: () => resolve(streamTo(peer)),
          reject: () => reject(new Error("not known there")),
        }),
      ),
    isLinkBroken: (peer) => peer === "cut-off",
    onUnsent: ({ body }, peer) => void unsent.push(`${peer} ${new TextDecoder().decode(body)}`),
  });
  const connect = (...peers: string[]) => peers.forEach((peer) => direct.onPeer(peer, true));
  const openAll = async () => {
    for (const { resolve } of openings.splice(0)) resolve();
    await settle();
  };
  return { direct, sent, unsent, openings, openAll, connect, move };
}

test("sends each message once to each peer, also after waiting for a stream", async () => {
  const { direct, sent, openAll, connect, openings } = setUp();
  connect("a", "b");
  direct.publish(change("one"), ["a", "b"]);
  direct.publish(change("two"), ["a", "b"]);
  expect(openings).toHaveLength(2);
  expect(sent).toEqual([]);
  await openAll();
  direct.publish(change("three"), ["a", "b"]);
  await settle();
  const text = sent.join(" ");
  for (const word of ["one", "two", "three"]) expect(text.split(word)).toHaveLength(3);
  expect(openings).toHaveLength(0);
});

test("uses another way only for the member that is not connected", async () => {
  const { direct, sent, unsent, openAll, connect } = setUp();
  connect("a");
  direct.publish(change("one"), ["a", "b"]);
  await openAll();
  connect("b");
  direct.onPeer("a", false);
  direct.publish(change("two"), ["a", "b"]);
  await openAll();
  expect(sent).toEqual(["a one", "b two"]);
  expect(unsent).toEqual(["b one", "a two"]);
});

test("uses another way across a broken link whose connection looks open", () => {
  const { direct, unsent, connect } = setUp();
  connect("a", "cut-off");
  direct.publish(change("one"), ["a", "cut-off"]);
  expect(unsent).toEqual(["cut-off one"]);
});

test("uses another way for a peer that refuses the stream, and tries it again later", async () => {
  const { direct, unsent, openings, openAll, connect, move, sent } = setUp();
  connect("a");
  direct.publish(change("one"), ["a"]);
  openings.splice(0)[0]?.reject();
  await settle();
  direct.publish(change("two"), ["a"]);
  move(5_000);
  direct.publish(change("three"), ["a"]);
  await openAll();
  expect(unsent).toEqual(["a one", "a two"]);
  expect(sent).toEqual(["a three"]);
});

test("does not rely on a peer that has been silent for long, until it is heard again", () => {
  const { direct, connect, move } = setUp();
  connect("a");
  move(30_001);
  expect(direct.isInReach("a")).toBe(false);
  direct.heard("a");
  expect(direct.isInReach("a")).toBe(true);
  // A late message from a connection that has ended does not count.
  direct.onPeer("a", false);
  direct.heard("a");
  expect(direct.isInReach("a")).toBe(false);
});

test("in a large cluster, peers may be silent until their next turn to be compared", () => {
  const { direct, connect, move } = setUp();
  connect(...Array.from({ length: 60 }, (_, index) => `p${index}`));
  move(60_000);
  expect(direct.isInReach("p0")).toBe(true);
  move(61_000);
  expect(direct.isInReach("p0")).toBe(false);
});
