import { randomBytes } from "node:crypto";
import { open, readFile } from "node:fs/promises";
import { describe, expect, it } from "vitest";
import { Repairs, type RepairDeps } from "../../../src/daemon/control/artifacts/repairs.ts";
import { startScrub } from "../../../src/daemon/control/artifacts/scrub.ts";
import { deliverArtifact } from "../../../src/daemon/control/replicas/deliver-artifact.ts";
import type { Holding, TemplateRecord } from "../../../src/domain/index.ts";
import { encodeMessage } from "../../../src/gossip/swarm/messages.ts";
import { realClock } from "../../support/real-clock.ts";
import { manualClock, waitFor, withFolder } from "../../support/storage.ts";
import { SwarmNet, type SwarmNode } from "../../support/swarm.ts";
import { createQueues, fireUpTo, listFailures, untilIdle } from "../../support/work.ts";
import { ImageDamage } from "../../../src/daemon/control/artifacts/image-damage.ts";

const MIB = 1024 * 1024;

function createScrubber(net: SwarmNet, node: SwarmNode, more: Partial<RepairDeps> = {}) {
  const clock = manualClock();
  const queues = createQueues(clock);
  const repairs = new Repairs({
    catalog: net.catalog(),
    facts: {
      nodeId: node.id,
      get: (_kind, id) => net.holdings.get(id)?.get(node.id) as never,
      put: async (_kind, id, value) => net.hold(node.id, id, value as Holding | undefined),
    },
    store: node.store,
    imageDamage: new ImageDamage(more.store ?? node.store),
    swarm: node.swarm,
    records: { list: () => [].values() },
    log: node.log,
    isHeldElsewhere: ({ artifact_id }) =>
      [...(net.holdings.get(artifact_id) ?? [])].some(
        ([id, held]) => id !== node.id && held?.complete,
      ),
    pull: () => Promise.reject(new Error("whole files are not pulled again")),
    ...more,
  });
  const { stop } = startScrub({
    repairs,
    store: node.store,
    swarm: node.swarm,
    clock: { ...clock, sleep: () => Promise.resolve() },
    queues,
  });
  const pass = (ms: number) => (fireUpTo(clock, ms), untilIdle(queues));
  return { stop, pass, round: () => pass(Infinity), failures: () => listFailures(queues) };
}

async function flip(node: SwarmNode, at: number): Promise<void> {
  const file = await open(node.store.find("rfs-1")?.path ?? "", "r+");
  const byte = Buffer.alloc(1);
  await file.read(byte, 0, 1, at);
  await file.write(Buffer.from([(byte[0] ?? 0) ^ 4]), 0, 1, at);
  await file.close();
}

describe("scrubbing", () => {
  it("finds a flipped bit and repairs it with one chunk from another node", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const [a, b] = [await net.open("a"), await net.open("b")];
      const bytes = randomBytes(3 * MIB);
      const artifact = await net.seed(a, "rfs-1", bytes);
      await net.seed(b, "rfs-1", bytes);
      const scrub = createScrubber(net, b);
      await scrub.round();
      expect(b.log.lines.filter(({ level }) => level === "error")).toEqual([]);
      await flip(b, 2 * MIB + 77);
      await scrub.round();
      expect(scrub.failures()).toEqual([]);
      expect((await readFile(b.store.find("rfs-1")?.path ?? "")).equals(bytes)).toBe(true);
      expect(b.swarm.counters()["received_bytes"]).toBe(65_536);
      await b.store.verify(artifact.digest);
      await net.close();
    }));

  it("repairs chunks at once after a peer received them damaged", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const [damaged, good, taker] = [
        await net.open("a"),
        await net.open("b"),
        await net.open("c"),
      ];
      const bytes = randomBytes(3 * MIB);
      const artifact = await net.seed(damaged, "rfs-1", bytes);
      await net.seed(good, "rfs-1", bytes);
      for (let at = 7; at < bytes.length; at += 65_536) await flip(damaged, at);
      const scrub = createScrubber(net, damaged);
      await taker.swarm.fetch(artifact, { signal: new AbortController().signal });
      await waitFor(() =>
        damaged.log.lines.some(({ message }) => message.includes("was repaired")),
      );
      expect((await readFile(damaged.store.find("rfs-1")?.path ?? "")).equals(bytes)).toBe(true);
      await scrub.stop();
      await net.close();
    }));

  it("limits how often it rereads chunks that a peer reports, and ignores chunks it never sent", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const [node] = [await net.open("a"), await net.open("b")];
      const { digest } = await net.seed(node, "rfs-1", new Uint8Array(MIB).fill(1));
      const accuse = (index: number) =>
        net.request("b", "a", encodeMessage({ v: 1, kind: "mismatch", digest, index }));
      await accuse(3);
      await expect(accuse(4)).rejects.toMatchObject({ code: "too_many_requests" });
      expect(node.log.lines.filter(({ level }) => level === "warn")).toHaveLength(1);
      await net.close();
    }));

  it("tries a failed repair again, also if the catalog could not be written", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const [a, b] = [await net.open("a"), await net.open("b")];
      const bytes = randomBytes(MIB);
      const { digest } = await net.seed(a, "rfs-1", bytes);
      await flip(a, 5);
      const put = () => Promise.reject(new Error("the disk is full"));
      const facts = { nodeId: "a", get: () => ({}) as never, put };
      const scrub = createScrubber(net, a, { facts });
      await scrub.round();
      await net.seed(b, "rfs-1", bytes);
      await scrub.pass(10_000);
      await a.store.verify(digest);
      await scrub.stop();
      await net.close();
    }));

  it("keeps a new replica from being made of a file that it has found damaged", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const [a, b] = [await net.open("a"), await net.open("b")];
      const bytes = randomBytes(MIB);
      const artifact = await net.seed(a, "rfs-1", bytes);
      await flip(a, 5);
      const scrub = createScrubber(net, a);
      await scrub.round();
      await scrub.stop();
      await net.seed(b, "rfs-1", bytes);
      const { path } = await deliverArtifact(
        {
          store: a.store,
          swarm: a.swarm,
          log: a.log,
          clock: realClock,
          records: { get: () => artifact as never },
          facts: { get: () => undefined, put: () => Promise.resolve() } as never,
          space: { reserve: () => Promise.reject(new Error("a repair unpacks nothing")) },
          jobLog: { append: () => undefined },
        },
        { artifact_id: "rfs-1" } as TemplateRecord,
        { isMade: false, signal: new AbortController().signal },
      );
      expect((await readFile(path)).equals(bytes)).toBe(true);
      await net.close();
    }));

  it("withdraws the holding of an artifact that no node can repair", () =>
    withFolder(async (root) => {
      const net = new SwarmNet(root);
      const a = await net.open("a");
      await net.seed(a, "rfs-1", randomBytes(MIB));
      await flip(a, 5);
      const scrub = createScrubber(net, a);
      await scrub.round();
      expect(scrub.failures()).toMatchObject([
        { error: "artifact rfs-1 is damaged, and no other node has it" },
      ]);
      expect(net.holdings.get("rfs-1")?.get("a")).toBeUndefined();
      await flip(a, 5);
      await scrub.round();
      expect(scrub.failures()).toEqual([]);
      await net.close();
    }));
});
