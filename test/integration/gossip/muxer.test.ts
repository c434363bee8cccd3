import { afterEach, expect, test } from "vitest";
import { cable } from "../../support/cable.ts";
import { PeerWorld, bytes, text, until } from "../../support/p2p.ts";

const world = new PeerWorld();
const closers: (() => void)[] = [];
afterEach(async () => {
  await world.end();
  for (const close of closers.splice(0)) close();
});

test("a small request and its response are one message each, and open no window", async () => {
  const [one, two] = [await world.peer(), await world.peer()];
  const { address, there, back, close } = await cable(two);
  closers.push(close);
  const none = new Map<string, string>();
  two.setMembers(new Map([[one.peerId, []]]), none);
  one.setMembers(new Map([[two.peerId, [address]]]), none);
  two.handle("probe", (_from, body) => Promise.resolve(body));
  const request = () =>
    one.request(two.peerId, "probe", bytes("0123456789"), { timeoutMs: 10_000 });
  // All initial messages of the new connection have been sent.
  await until(async () => {
    const before = there() + back();
    await request();
    await new Promise((resolve) => setTimeout(resolve, 50));
    return there() + back() - before < 150;
  });
  const before = { there: there(), back: back() };
  const count = 500;
  for (let at = 0; at < count; at++) expect(text(await request())).toBe("0123456789");
  // Header sizes: frame 9, yamux 12, noise 18. A window's frame would add 30.
  const least = count * (10 + 9 + 12 + 18);
  for (const sum of [there() - before.there, back() - before.back]) {
    expect(sum).toBeGreaterThanOrEqual(least);
    expect(sum).toBeLessThan(least + count * 15);
  }
});

test("fifty responses of one mebibyte arrive completely", async () => {
  const [one, two] = await world.cluster(2);
  if (one === undefined || two === undefined) throw new Error("two were asked for");
  two.handle("swarm", (_from, body) => Promise.resolve(new Uint8Array(1 << 20).fill(body[0] ?? 0)));
  const responses = await Promise.all(
    Array.from({ length: 50 }, (_, at) =>
      one.request(two.peerId, "swarm", new Uint8Array([at]), { timeoutMs: 25_000 }),
    ),
  );
  responses.forEach((response, at) => {
    expect(response.length).toBe(1 << 20);
    expect(response.every((byte) => byte === at)).toBe(true);
  });
});
