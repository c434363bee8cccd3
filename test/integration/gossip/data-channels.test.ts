/** Chunks sent over data channels between the disks of nodes, with real threads, TLS and files. */
import { hash, randomBytes, randomUUID } from "node:crypto";
import { open, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { connect } from "node:tls";
import { pathToFileURL } from "node:url";
import { afterAll, describe, expect, it, onTestFinished } from "vitest";
import { AppError, CHUNK_SIZE_BYTES } from "../../../src/domain/index.ts";
import {
  DiskFault,
  createDataChannels,
  type DataChannels,
} from "../../../src/gossip/channels/data-channels.ts";
import { TLS } from "../../../src/gossip/channels/tls.ts";
import { openChunkNode, randomChunks, range } from "../../support/chunks.ts";
import { compileSource } from "../../support/compile.ts";
import { numberedChunks, publishPacked, readArtifact } from "../../support/packs.ts";
import { realClock } from "../../support/real-clock.ts";
import {
  imageBytes,
  createManifest,
  recordedLog,
  waitFor,
  withFolder,
} from "../../support/storage.ts";
import { scaled } from "../../support/time-scale.ts";
import { SwarmNet, type SwarmNode } from "../../support/swarm.ts";

const MIB = 1024 * 1024;
const never = new AbortController().signal;
const compiled = await compileSource("gossip/channels/thread.ts");
afterAll(() => compiled.remove());

const createChannels = (ports: readonly number[] = [0], entry = compiled.entry): DataChannels =>
  createDataChannels({
    clock: realClock,
    random: { bytes: (length) => randomBytes(length), uuid: () => randomUUID() },
    log: recordedLog(),
    host: "127.0.0.1",
    ports,
    entry,
  });

const withNet = (work: (net: SwarmNet) => Promise<void>): Promise<void> =>
  withFolder(async (root) => {
    const net = new SwarmNet(root);
    try {
      await work(net);
    } finally {
      await net.close();
    }
  });

async function expectBytes(node: SwarmNode, artifactId: string, bytes: Uint8Array): Promise<void> {
  const path = node.store.find(artifactId)?.path;
  expect((await readFile(path ?? "")).equals(bytes)).toBe(true);
}

const streamed = (net: SwarmNet): number =>
  [...net.nodes.values()].reduce((sum, { sentBytes }) => sum + sentBytes, 0);

/** The first artifact opens the data channels. Until then chunks travel over the transport. */
async function openChannels(
  net: SwarmNet,
  from: SwarmNode,
  to: readonly SwarmNode[],
): Promise<void> {
  let made = 0;
  await waitFor(async () => {
    const artifact = await net.seed(from, `warm-${made++}`, randomBytes(2 * CHUNK_SIZE_BYTES));
    const before = streamed(net);
    await Promise.all(to.map(({ swarm }) => swarm.fetch(artifact, { signal: never })));
    return streamed(net) - before < CHUNK_SIZE_BYTES;
  });
}

describe("data channels", () => {
  it("carry only the lacking chunks of a packed image, from packs into packs", () =>
    withNet(async (net) => {
      const a = await openChunkNode(net, "a", { dataChannels: createChannels() });
      const b = await openChunkNode(net, "b", { dataChannels: createChannels() });
      await openChannels(net, a, [b]);
      b.store.packed.enable(() => true);
      await publishPacked(b.store, "base", numberedChunks(range(1, 200)));
      const bytes = numberedChunks([...range(0, 300), 250, 0]);
      const artifact = await publishPacked(a.store, "image", bytes);
      const { digest, ext4_size_bytes: size_bytes } = artifact;
      net.hold("a", "image", { artifact_id: "image", digest, size_bytes, complete: true });
      const before = { streamed: streamed(net), received: b.swarm.counters()["received_bytes"]! };
      await b.swarm.fetch(artifact, { signal: never });
      expect(b.store.find("image")).toMatchObject({ isPacked: true });
      expect((await readArtifact(b.store, "image")).equals(bytes)).toBe(true);
      const received = b.swarm.counters()["received_bytes"]! - before.received;
      expect(received).toBeLessThanOrEqual(101 * CHUNK_SIZE_BYTES);
      expect(streamed(net) - before.streamed).toBeLessThan(CHUNK_SIZE_BYTES);
    }));

  it("carry an artifact to several nodes; the members' connections only carry small messages", () =>
    withNet(async (net) => {
      const ids = ["a", "b", "c", "d"];
      const opened = await Promise.all(
        ids.map((id) => net.open(id, { dataChannels: createChannels() })),
      );
      const [builder, ...others] = opened;
      if (builder === undefined) throw new Error("no builder");
      await openChannels(net, builder, others);
      // One data channel per pair, because each node has chunks that the others need.
      const before = streamed(net);
      const bytes = Buffer.concat([
        randomBytes(24 * MIB + 17),
        Buffer.alloc(MIB, "small when sent "),
      ]);
      const artifact = await net.seed(builder, "rfs-1", bytes);
      await Promise.all(others.map(({ swarm }) => swarm.fetch(artifact, { signal: never })));
      for (const node of others) await expectBytes(node, "rfs-1", bytes);
      expect(streamed(net) - before).toBeLessThan(bytes.length);
      const received = others.map(({ swarm }) => swarm.counters()["received_bytes"] ?? 0);
      // Each node received every chunk once, compressed where that helps.
      for (const one of received) expect(one).toBeLessThan(1.05 * bytes.length);
    }));

  it("carry chunks on demand into the chunk store, and refuse wrong ones", () =>
    withNet(async (net) => {
      const a = await openChunkNode(net, "a", { dataChannels: createChannels() });
      // Too small for the image to be completed in the background.
      const b = await openChunkNode(net, "b", {
        dataChannels: createChannels(),
        limitBytes: 40 * MIB,
      });
      const bytes = randomChunks(400);
      const artifact = await net.seed(a, "rfs-1", bytes);
      const { digest } = artifact;
      const file = await open(a.store.find("rfs-1")?.path ?? "", "r+");
      await file.write(Buffer.from([bytes[0]! ^ 1]), 0, 1, 0);
      await file.close();
      await b.chunks.prepare(artifact, { signal: never });
      let index = 0;
      await waitFor(async () => {
        const before = streamed(net);
        await b.chunks.supply(digest, [1 + ((index += 10) % 399)], { signal: never });
        return streamed(net) - before < CHUNK_SIZE_BYTES;
      });
      const before = streamed(net);
      await b.chunks.supply(digest, range(1, 400), { signal: never });
      expect(streamed(net) - before).toBeLessThan(CHUNK_SIZE_BYTES);

      b.chunks.supply(digest, [0], { signal: never }).catch(() => undefined);
      await waitFor(() => b.swarm.counters()["chunk_mismatch"] === 1);
      expect(b.files()).toHaveLength(399);
      for (const name of b.files())
        expect(hash("sha256", (await b.cache.read([name]))[0]!)).toBe(name);
    }));

  it("reuse existing chunks, in an artifact with holes and equal chunks", () =>
    withNet(async (net) => {
      const a = await net.open("a", { dataChannels: createChannels() });
      const b = await net.open("b", { dataChannels: createChannels() });
      const bytes = imageBytes(1, 60);
      await b.swarm.fetch(await net.seed(a, "rfs-1", bytes), { signal: never });
      await expectBytes(b, "rfs-1", bytes);
      const before = b.swarm.counters()["received_bytes"] ?? 0;
      const changed = Uint8Array.from(bytes);
      changed[3] = 1 ^ (changed[3] ?? 0);
      await b.swarm.fetch(await net.seed(a, "rfs-2", changed), { signal: never });
      await expectBytes(b, "rfs-2", changed);
      const received = (b.swarm.counters()["received_bytes"] ?? 0) - before;
      expect(received).toBeLessThanOrEqual(CHUNK_SIZE_BYTES);
    }));

  it("a peer with a damaged file gets no more requests, and the chunks come from others", () =>
    withNet(async (net) => {
      const enter = (id: string) => net.open(id, { dataChannels: createChannels() });
      const [good, bad, taker] = [await enter("good"), await enter("bad"), await enter("taker")];
      await openChannels(net, bad, [taker]);
      let made = 0;
      // All chunks of an artifact may come from the good peer before the other one has responded.
      await waitFor(async () => {
        const id = `rfs-${++made}`;
        const bytes = randomBytes(4 * MIB);
        const artifact = await net.seed(bad, id, bytes);
        await net.seed(good, id, bytes);
        const file = await open(bad.store.find(id)?.path ?? "", "r+");
        await file.write(randomBytes(bytes.length), 0, bytes.length, 0);
        await file.close();
        await taker.swarm.fetch(artifact, { signal: never });
        await expectBytes(taker, id, bytes);
        return (taker.swarm.counters()["chunk_mismatch"] ?? 0) > 0;
      });
    }));

  it("chunks travel over the transport when no data channel can be opened", () =>
    withNet(async (net) => {
      const taken = createChannels();
      const { port = 0 } = (await taken.invite("peer-x")) ?? {};
      const a = await net.open("a", { dataChannels: createChannels([port]) });
      const b = await net.open("b", { dataChannels: createChannels() });
      const bytes = randomBytes(2 * MIB);
      await b.swarm.fetch(await net.seed(a, "rfs-1", bytes), { signal: never });
      await expectBytes(b, "rfs-1", bytes);
      expect(streamed(net)).toBeGreaterThan(bytes.length);
      await taken.close();
    }));
});

describe("data channels whose thread dies during a transfer", () => {
  it("leave the remaining chunks to the transport", () =>
    withNet(async (net) => {
      const dying = join(net.root, "dying.mjs");
      const start = `import ${JSON.stringify(compiled.entry.href)};`;
      await writeFile(dying, `${start} setTimeout(() => process.exit(1), 700);`);
      const a = await net.open("a", { dataChannels: createChannels(), uploadLimitBps: 8 * MIB });
      const b = await net.open("b", { dataChannels: createChannels([0], pathToFileURL(dying)) });
      const bytes = randomBytes(12 * MIB);
      await b.swarm.fetch(await net.seed(a, "rfs-1", bytes), { signal: never });
      await expectBytes(b, "rfs-1", bytes);
      expect(streamed(net)).toBeGreaterThan(MIB);
    }));
});

describe("a request on a data channel", () => {
  const chunk = randomBytes(CHUNK_SIZE_BYTES);
  const toFile = (path: string) => ({
    path,
    sizeBytes: chunk.length,
    chunkSizeBytes: chunk.length,
  });

  async function connectPair() {
    const [host, guest] = [createChannels(), createChannels()];
    onTestFinished(async () => {
      await Promise.all([host.close(), guest.close()]);
    });
    const invitation = { ...(await host.invite("peer-guest"))!, hosts: ["127.0.0.1"] };
    const channel = await guest.connect("peer-host", invitation);
    const sink = await guest.open("/dev/full", createManifest(chunk));
    const request = ({ timeoutMs = scaled(10_000), signal = never } = {}) =>
      channel.fetch(new Uint8Array(3), sink, { timeoutMs, signal });
    return { host, channel, sink, request };
  }

  it("fails with the peer's error, and then no longer counts as open", async () => {
    const { host, request } = await connectPair();
    host.serve(() => Promise.reject(new AppError("too_many_requests", "later")));
    for (let n = 0; n < 520; n++) {
      await expect(request()).rejects.toMatchObject({
        code: "too_many_requests",
        message: "later",
      });
    }
  });

  it("reports a full disk as this node's fault", () =>
    withFolder(async (root) => {
      const { sink } = await connectPair();
      await writeFile(join(root, "chunk"), chunk);
      const copying = sink.copy(toFile(join(root, "chunk")), [[0, 0]]);
      await expect(copying).rejects.toBeInstanceOf(DiskFault);
      await expect(copying).rejects.toMatchObject({ code: "ENOSPC" });
    }));

  it("leaves the channel open when it is aborted, and closes the channel when it times out", async () => {
    const { host, channel, request } = await connectPair();
    const stop = new AbortController();
    host.serve(() => new Promise(() => stop.abort(new Error("enough"))));
    await expect(request({ signal: stop.signal })).rejects.toThrow("enough");
    await expect(request({ timeoutMs: 50 })).rejects.toThrow("did not respond within 50 ms");
    await waitFor(async () => !channel.isOpen);
  });

  it("shows its handler no disk error when the serving thread exits", async () => {
    const { host, request } = await connectPair();
    const packed = new Promise((resolve) => {
      host.serve(async (_from, body, pack) => {
        await host.close();
        resolve(pack(toFile("/dev/zero"), [0]));
        return body;
      });
    });
    await expect(request()).rejects.toMatchObject({ code: "peer_unreachable" });
    expect(await packed).toEqual([]);
  });
});

describe("an invitation to a data channel", () => {
  const openSink = async (dataChannels: DataChannels, root: string) => {
    const manifest = createManifest(randomBytes(CHUNK_SIZE_BYTES));
    await writeFile(`${root}/sink`, "");
    return dataChannels.open(`${root}/sink`, manifest);
  };

  it("admits the owner of its key once; others get no response; removed members are cut off", () =>
    withFolder(async (root) => {
      const [host, guest] = [createChannels(), createChannels()];
      try {
        const requested: string[] = [];
        host.serve(async (from) => {
          requested.push(from);
          return Uint8Array.from([2, 0, 0, 0, 123, 125]);
        });
        const invited = await host.invite("peer-guest");
        if (invited === undefined) throw new Error("it listens nowhere");
        const invitation = { ...invited, hosts: ["127.0.0.1"] };
        const wrong = { ...invitation, key: "00".repeat(32) };
        await expect(guest.connect("peer-host", wrong)).rejects.toMatchObject({
          code: "peer_unreachable",
        });
        // An attempt with another key has used up the invitation.
        await expect(guest.connect("peer-host", invitation)).rejects.toMatchObject({
          code: "peer_unreachable",
        });
        const again = { ...(await host.invite("peer-guest")), hosts: ["127.0.0.1"] };
        const channel = await guest.connect("peer-host", again as typeof invitation);
        const sink = await openSink(guest, root);
        const fetch = () =>
          channel.fetch(new Uint8Array(3), sink, { timeoutMs: 9_000, signal: never });
        expect((await fetch()).outcomes).toEqual([]);
        expect(requested).toEqual(["peer-guest"]);
        host.drop("peer-guest");
        await waitFor(async () => !channel.isOpen);
        await expect(fetch()).rejects.toMatchObject({ code: "peer_unreachable" });
      } finally {
        await Promise.all([host.close(), guest.close()]);
      }
    }));

  it("is required: an uninvited peer's handshake fails", async () => {
    const host = createChannels();
    try {
      const { port = 0 } = (await host.invite("peer-guest")) ?? {};
      const outcome = await new Promise<string>((resolve) => {
        const pskCallback = () => ({ psk: randomBytes(32), identity: "stranger" });
        const options = { ...TLS, host: "127.0.0.1", port, pskCallback };
        const socket = connect({ ...options, checkServerIdentity: () => undefined }, () =>
          resolve("let in"),
        );
        socket.on("error", () => resolve("refused"));
        socket.on("close", () => resolve("refused"));
      });
      expect(outcome).toBe("refused");
    } finally {
      await host.close();
    }
  });
});
