import { afterEach, expect, test } from "vitest";
import { z } from "zod";
import { AppError } from "../../../src/domain/index.ts";
import { requestPeer } from "../../../src/gossip/ports/request.ts";
import { decodeJson } from "../../../src/gossip/ports/json-body.ts";
import type { Transport } from "../../../src/gossip/ports/ports.ts";
import { PeerWorld, addressBook, bytes, text, until } from "../../support/p2p.ts";
import { frame, rawPeer, type RawPeer } from "../../support/raw-peer.ts";

const world = new PeerWorld();
const strange: RawPeer[] = [];
afterEach(async () => {
  await Promise.all(strange.splice(0).map((peer) => peer.close()));
  await world.end();
});
const SOON = { timeoutMs: 10_000 };

/** Two members, and a third one that can send any bytes. */
async function setUp(): Promise<{ one: Transport; two: Transport; raw: RawPeer }> {
  const [one, two, raw] = [await world.peer(), await world.peer(), await rawPeer()];
  strange.push(raw);
  const addresses = new Map([...addressBook([one, two]), [raw.peerId, []]]);
  for (const peer of [one, two]) peer.setMembers(addresses, new Map());
  one.handle("feed", (_from, body) => Promise.resolve(body));
  return { one, two, raw };
}

test("the receiver refuses a message over the limit, and serves others as before", async () => {
  const { one, two, raw } = await setUp();
  const heard: string[] = [];
  one.subscribe("changes", (_from, body) => {
    heard.push(text(body));
    return "accept";
  });
  const [message, size] = [4, 256 * 1024 + 1];
  const good = frame(message, 0, 4, bytes("good"));
  // The stream ends after the header. The receiver does not wait for the content.
  await raw.send(one, "messages", [good, frame(message, 0, size, bytes("too much of it"))]);
  expect(heard).toEqual(["good"]);
  expect(one.counters()["wire_invalid:messages"]).toBe(1);
  expect(one.quarantinedMessages()).toMatchObject([
    {
      peer: raw.peerId,
      channel: "messages",
      sizeBytes: size,
      reason: "the message is over the limit",
    },
  ]);
  expect(text(one.quarantinedMessages()[0]?.content ?? new Uint8Array())).toBe("too much of it");
  await until(async () => {
    await two.publish("changes", bytes("from two"));
    return heard.includes("from two");
  });
  await raw.send(one, "messages", [
    frame(message, 0, 5, bytes("again")),
    frame(message, 0, size, bytes("")),
  ]);
  expect(heard).toContain("again");
});

test("the receiver refuses a request over the limit, and serves others as before", async () => {
  const { one, two, raw } = await setUp();
  await raw.send(one, "feed", [frame(1, 1, 8 * 1024 * 1024 + 1, bytes("x"))]);
  expect(one.counters()["wire_invalid:feed"]).toBe(1);
  expect(one.quarantinedMessages()).toMatchObject([
    { channel: "feed", sizeBytes: 8 * 1024 * 1024 + 1 },
  ]);
  expect(text(await two.request(one.peerId, "feed", bytes("on"), SOON))).toBe("on");
});

test("an unreadable response is counted and kept by the requesting node", async () => {
  const { one, two } = await setUp();
  one.handle("refs", () => Promise.resolve(bytes("[]")));
  const read = (response: Uint8Array) => decodeJson(z.object({}), response, "the answer");
  const requested = requestPeer(
    two,
    { to: one.peerId, protocol: "refs", body: bytes(""), read },
    SOON,
  );
  await expect(requested).rejects.toMatchObject({ code: "wire_invalid" });
  expect(two.counters()["wire_invalid:refs"]).toBe(1);
  expect(two.quarantinedMessages()).toMatchObject([
    { peer: one.peerId, channel: "refs", sizeBytes: 2 },
  ]);
});

test("a request that its handler finds invalid is counted and kept, without content that may be secret", async () => {
  const { one, two } = await setUp();
  const refuse = () => Promise.reject(new AppError("wire_invalid", "that is no question"));
  for (const protocol of ["join", "register"] as const) {
    one.handle(protocol, refuse);
    for (const word of ["first", "second"]) {
      await expect(two.request(one.peerId, protocol, bytes(word), SOON)).rejects.toMatchObject({
        code: "wire_invalid",
      });
    }
  }
  one.subscribe("liveness", () => "reject");
  await until(async () => {
    await two.publish("liveness", bytes("nonsense"));
    return one.quarantinedMessages()[0]?.channel === "liveness";
  });
  expect(one.counters()).toMatchObject({ "wire_invalid:join": 2, "wire_invalid:register": 2 });
  const about = { peer: two.peerId, reason: "that is no question", count: 2 };
  const [news, register, join] = one.quarantinedMessages();
  expect(text(news?.content ?? new Uint8Array())).toBe("nonsense");
  expect(register).toMatchObject({ ...about, channel: "register", sizeBytes: 6 });
  expect(text(register?.content ?? new Uint8Array())).toBe("second");
  expect(join).toMatchObject({ ...about, channel: "join", content: new Uint8Array() });
});
