/** Conversions on real daemons continue from the layers that they or other members have converted. */
import { randomBytes } from "node:crypto";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, it } from "vitest";
import { createRootfsBuilder } from "../../src/images/rootfs-builder.ts";
import {
  chunkCount,
  chunkName,
  decodeChunkManifest,
  packPath,
  type ArtifactRecord,
} from "../../src/domain/index.ts";
import { waitFor, type Job, type Row, type TestDaemon } from "../support/daemon.ts";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { guestDaemon, startMember } from "../support/guest-daemon.ts";
import {
  ImageFamily,
  awaitArtifact,
  convert,
  randomLayer,
  toBlob,
} from "../support/image-family.ts";
import { sha256 } from "../support/layers.ts";
import { damageChunk, listPacks, measurePacks } from "../support/packs.ts";
import { realClock } from "../support/real-clock.ts";
import { createImage } from "../support/resolved-image.ts";
import { TarBuilder } from "../support/tar-builder.ts";

let a: TestDaemon;
let b: TestDaemon;
let family: ImageFamily;

beforeAll(async () => {
  family = new ImageFamily(await startFakeRegistry());
});

afterAll(() => family.registry.stop());

async function startFirstNode(): Promise<void> {
  a = await guestDaemon(["--node-id", "a", "--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await a.start();
}

const chunksOf = (node: TestDaemon) => join(node.dataDir, "artifacts/chunks");
const listStates = (node: TestDaemon) => node.names("artifacts/chunks/layers");
const keyOf = (artifact: Row, layer: number) =>
  (artifact as ArtifactRecord).parts?.[layer]?.key ?? "";
const statePath = (artifact: Row) => join(chunksOf(a), "layers", keyOf(artifact, 0));
const logs = (node: TestDaemon, { job_id }: Job, text: string) =>
  waitFor(`"${text}" in the job's log`, async () => {
    const lines = await node.log(job_id).catch(() => []);
    return lines.some((line) => line.includes(text));
  });
const requested = (layer: Buffer) =>
  waitFor("the layer's request", () => family.countRequests(layer) > 0);

/** Converts the layers into a file, without any state. */
async function expectFreshDigest(artifact: Row, tars: readonly Buffer[]): Promise<void> {
  const layers = tars.map((tar) => ({ blob: toBlob(tar), diffId: sha256(tar) }));
  const { image } = createImage(layers, String(artifact["source_image_digest"]));
  const path = join(a.dataDir, "fresh.ext4");
  const builder = createRootfsBuilder({ clock: realClock });
  const { digest } = await builder.build(image, path, {
    format: 2,
    sync: false,
    freeBytes: 64 * 1024 ** 2,
  });
  rmSync(path);
  expect(artifact["digest"]).toBe(digest);
}

const damageState = (artifact: Row, findChunk: (count: number) => number) => {
  const state = decodeChunkManifest(readFileSync(statePath(artifact)));
  damageChunk(chunksOf(a), chunkName(state, findChunk(chunkCount(state))));
};
const DAMAGES: Record<string, (artifact: Row, packs: number[]) => void> = {
  "its state is cut off": (artifact) => writeFileSync(statePath(artifact), "TCCHUNK1"),
  "its log is damaged": (artifact) => damageState(artifact, () => 0),
  "its last chunk is damaged": (artifact) => damageState(artifact, (count) => count - 1),
  "its chunk of inodes is damaged": (artifact) => damageState(artifact, () => 2),
  "a chunk that the upper layer clears is damaged": (artifact) => damageState(artifact, () => 3),
  "its pack is lost": (_artifact, packs) => {
    for (const pack of packs) rmSync(packPath(chunksOf(a), pack));
  },
};

/** Converts an image on one node, for one holder. */
const submitAt = (nodeId: string, layers: readonly Buffer[], holder = nodeId) =>
  family.submitAt(
    nodeId === "a" ? a : b,
    nodeId,
    family.add(layers, { distribution_scope: [holder], copies: 1 }),
  );

describe("a single node", () => {
  beforeAll(startFirstNode);
  afterAll(() => a.remove());

  it("downloads and stores only the new layer, and hides what that layer deletes", async () => {
    const secret = randomBytes(16).toString("hex");
    const base = new TarBuilder()
      .file("bin/busybox", readFileSync("/bin/busybox"), { mode: 0o755 })
      .file("kept", `kept ${secret}\n`)
      .file("solution", `solution ${secret}\n`)
      .file("large", randomBytes(8_000_000))
      .build();
    await convert(a, family.add([base, randomLayer()]));
    const before = measurePacks(chunksOf(a));
    const layers = [base, new TarBuilder().file(".wh.solution").build(), randomLayer()];
    const job = await a.submit(family.add(layers, { display_name: "task" }));
    await expectFreshDigest(await awaitArtifact(a, job), layers);
    expect(layers.map((layer) => family.countRequests(layer))).toEqual([1, 1, 1]);
    expect(measurePacks(chunksOf(a)) - before).toBeLessThan(500_000);
    expect(await a.log(job.job_id)).toContain(
      "1 of 3 layers are converted already, and are not read",
    );

    const script = `busybox head -c 16000000 /dev/vd[a-z] | busybox strings | busybox grep ${secret}`;
    const run = ["run", "--rm", "--entrypoint", "/bin/busybox", "task", "sh", "-c", script];
    const { stdout, stderr } = await a.cli(run);
    expect(stdout, stderr).toBe(`kept ${secret}\n`);
  });

  it("lets simultaneous pulls wait for a common layer, and no longer", async () => {
    const [base, slow] = [randomLayer(), randomLayer()];
    const [sendBase, sendSlow] = [family.holdBack(base), family.holdBack(slow)];
    const first = await a.submit(family.add([base, slow]));
    await requested(base);
    const second = await a.submit(family.add([base, randomLayer()]));
    await logs(a, second, "waiting for layer 1");
    sendBase();
    await awaitArtifact(a, second);
    sendSlow();
    await awaitArtifact(a, first);
    expect(family.countRequests(base)).toBe(1);
  });

  it("ends a waiting pull at once, and goes on alone when the awaited pull ends", async () => {
    const base = randomLayer();
    const send = family.holdBack(base);
    const cancel = async ({ job_id }: Job) => {
      await a.request("POST", `/v1/jobs/${job_id}/cancel`, {});
      expect(await a.ended(job_id)).toMatchObject({ error_code: "job_cancelled" });
    };
    const startWaiting = async () => {
      const job = await a.submit(family.add([base, randomLayer()]));
      await logs(a, job, "waiting for layer 1");
      return job;
    };
    const first = await a.submit(family.add([base, randomLayer()]));
    await requested(base);
    await cancel(await startWaiting());
    const last = await startWaiting();
    await cancel(first);
    send();
    await awaitArtifact(a, last);
    expect(family.countRequests(base)).toBe(2);
  });

  it("continues after a kill with the layers that it has finished", async () => {
    const [base, top] = [randomLayer(), randomLayer()];
    const send = family.holdBack(top);
    const before = await listStates(a);
    const job = await a.submit(family.add([base, top]));
    const isNew = (name: string) => !before.includes(name) && !name.includes(".");
    await waitFor("the first state", async () => (await listStates(a)).some(isNew));
    await a.kill();
    send();
    await a.start();
    await expectFreshDigest(await awaitArtifact(a, job), [base, top]);
    expect(family.countRequests(base)).toBe(1);
  });

  it.each(Object.keys(DAMAGES))("reads a layer again when %s", async (damage) => {
    const base = new TarBuilder().file("gone", "1").file("stays", randomBytes(9_000));
    const lower = base.file("large", randomBytes(100_000)).file("last", randomBytes(9)).build();
    const before = listPacks(chunksOf(a), "packs");
    const artifact = await convert(a, family.add([lower]));
    const packs = listPacks(chunksOf(a), "packs").filter((pack) => !before.includes(pack));
    DAMAGES[damage]?.(artifact, packs);
    const layers = [lower, new TarBuilder().file(".wh.gone").build(), randomLayer()];
    await expectFreshDigest(await convert(a, family.add(layers)), layers);
    await convert(a, family.add([lower, randomLayer()]));
    expect(family.countRequests(lower)).toBe(2);
  });

  it("gives the states and their space back with the last image", async () => {
    await convert(a, family.add([randomLayer(), randomLayer()]));
    for (const { template_id } of await a.items("/v1/templates")) {
      await a.request("DELETE", `/v1/templates/${String(template_id)}`);
    }
    await waitFor("the chunks to be collected", async () => {
      await a.request("POST", "/v1/gc");
      return measurePacks(chunksOf(a)) === 0;
    });
    expect(await listStates(a)).toEqual([]);
  });
});

describe("a member", () => {
  beforeAll(async () => {
    await startFirstNode();
    b = await startMember(a, "b");
  });
  afterAll(() => Promise.all([a.remove(), b.remove()]));

  it("continues from another member's layers, with what a later layer has deleted", async () => {
    const base = new TarBuilder().file("old", randomBytes(2_000_000)).file("small", "1").build();
    const middle = randomLayer();
    const deletion = new TarBuilder().file(".wh.old").build();
    await awaitArtifact(a, await submitAt("a", [base, middle, deletion]));
    const layers = [base, middle, randomLayer()];
    const job = await submitAt("b", layers);
    await expectFreshDigest(await awaitArtifact(b, job), layers);
    expect(await b.log(job.job_id)).toContain("fetching 2 converted layers from a");
    expect(layers.map((layer) => family.countRequests(layer))).toEqual([1, 1, 1]);
  });

  it("shares a layer between simultaneous pulls on two nodes", async () => {
    const base = randomLayer();
    const send = family.holdBack(base);
    const jobs = await Promise.all(["a", "b"].map((id) => submitAt(id, [base, randomLayer()])));
    await waitFor("one job to wait", async () => {
      const all = await Promise.all(jobs.map(({ job_id }) => a.log(job_id).catch(() => [])));
      return all.filter((lines) => lines.join().includes("waiting for layer 1")).length === 1;
    });
    send();
    for (const job of jobs) await awaitArtifact(a, job);
    expect(family.countRequests(base)).toBe(1);
  });

  it("gives the states to an image's holder, so that they outlive the builder's copy", async () => {
    const base = randomLayer();
    const job = await submitAt("a", [base, randomLayer()], "b");
    const key = keyOf(await awaitArtifact(a, job), 0);
    await waitFor("the holder's state", async () => (await listStates(b)).includes(key));
    await waitFor("the builder to drop its state", async () => {
      await a.request("POST", "/v1/gc");
      return !(await listStates(a)).includes(key);
    });
    await awaitArtifact(a, await submitAt("a", [base, randomLayer()]));
    expect(family.countRequests(base)).toBe(1);
  });

  it("uses the registry when the other member cannot deliver the chunks", async () => {
    const base = randomLayer();
    damageState(await awaitArtifact(a, await submitAt("a", [base])), () => 1);
    const layers = [base, randomLayer()];
    const job = await submitAt("b", layers);
    await expectFreshDigest(await awaitArtifact(b, job), layers);
    expect(family.countRequests(base)).toBe(2);
  });
});
