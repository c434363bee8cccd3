/** Speaks with a member's keys, and sends what no daemon would. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { privateKeyFromProtobuf } from "@libp2p/crypto/keys";
import { CLUSTER } from "../../src/domain/index.ts";
import { MESSAGE } from "../../src/gossip/libp2p/frames.ts";
import { MESSAGES, PIPES, PROTOCOLS } from "../../src/gossip/libp2p/protocols.ts";
import { TestCluster } from "../support/cluster.ts";
import type { Row } from "../support/daemon.ts";
import { frame, rawPeer } from "../support/raw-peer.ts";
import type { Dice } from "../support/dice.ts";
import type { Host } from "./fleet.ts";

const REQUEST = 1;

function body(dice: Dice, templates: readonly string[]): Buffer {
  const odd = () => dice.pick<unknown>([null, -1, 1e308, "", "\0", [], [[]], {}, { v: 1 }, true]);
  const json = (value: unknown) => Buffer.from(JSON.stringify(value));
  const entry = { o: CLUSTER, k: "template", i: dice.pick(templates), n: 2 ** 52, x: odd() };
  const fields = ["q", "t", "op", "ask", "ops", "voters", "keys", "e", "h", "id", "__proto__"];
  return dice.pick([
    () => dice.bytes(dice.below(2_000)),
    () => json(odd()),
    () => json({ v: 1, ...Object.fromEntries(fields.map((name) => [name, odd()])) }),
    () => json({ v: 1, h: "", e: [entry] }),
    () => json({ v: 1, h: "", e: [entry] }).subarray(0, dice.below(60)),
    () => Buffer.from("[".repeat(20_000) + "]".repeat(20_000)),
  ])();
}

/**
 * Sends garbage on every protocol to the other hosts. The member's own daemon must be down.
 * @param templates ids of records that the garbage claims to replace
 * @returns a function that ends it
 */
export async function babble(
  member: Host,
  others: readonly Host[],
  dice: Dice,
  templates: readonly string[],
): Promise<() => Promise<void>> {
  const field = async (file: string, name: string) =>
    String((JSON.parse(await readFile(join(member.daemon.dataDir, file), "utf8")) as Row)[name]);
  const peer = await rawPeer({
    key: privateKeyFromProtobuf(Buffer.from(await field("identity.key", "key"), "base64")),
    presharedKey: await field("cluster.json", "preshared_key"),
  });
  const timer = setInterval(() => {
    const address = `/ip4/${TestCluster.address((dice.pick(others) as Host).index)}/tcp/7331`;
    const protocol = dice.below(3) === 0 ? MESSAGES : dice.pick([PIPES, ...PROTOCOLS] as const);
    const frames = Array.from({ length: 8 }, (_, number) => {
      const bytes = body(dice, templates);
      if (protocol === MESSAGES) return frame(MESSAGE, dice.below(3), bytes.length, bytes);
      return frame(REQUEST, number, bytes.length, bytes);
    });
    frames.push(frame(dice.below(256), 0, dice.pick([0, 1_000, 2 ** 32 - 1]), dice.bytes(20)));
    // Members may hang up, or be down themselves.
    peer.send({ addresses: () => [address] }, protocol, frames).catch(() => undefined);
  }, 200);
  return async () => {
    clearInterval(timer);
    await Promise.race([peer.close(), sleep(10_000)]);
  };
}
