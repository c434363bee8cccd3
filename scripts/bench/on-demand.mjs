// Measures disks on demand: what a start fetches, how soon a large image runs against release
// f9e846cc, how fast cached chunks are read, and the space that versions of an image take.
import { randomBytes } from "node:crypto";
import { existsSync, mkdtempSync, readFileSync, readdirSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { gunzipSync } from "node:zlib";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { assembleOciLayout } from "../lib/oci-layout.mjs";
import { startDaemon, run as runCommand } from "./daemon-process.mjs";
import { debianImages, findLayer } from "./image-inputs.mjs";
import { until } from "./local-cluster.mjs";
import { prepareRelease, RELEASE } from "./release.mjs";
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

/** @import { Layer } from "../lib/oci-layout.mjs" */

const MEBIBYTE = 1024 * 1024;
const LINK_MIB_S = 50;
/** With Debian's files, these make 2 GB. They do not compress, so the link's rate holds. */
const FILLERS = { count: 13, mebibytes: 128 };
const READS = 7;
const VERSIONS = { count: 100, mebibytes: 50 };
export const PYTHON = ["python3", "-c", "import json, ssl; print(1)"];
const FLAGS = ["--sandbox-pool-size", "0"];

const mib = (bytes) => `${(bytes / MEBIBYTE).toFixed(1)} MiB`;

async function assembleImages(work) {
  const tar = gunzipSync(readFileSync(findLayer(join((await debianImages()).dir, "v1"))));
  /** @type {Layer} */
  const debian = { tar, compression: "none" };
  /** @type {Layer[]} */
  const fillers = Array.from({ length: FILLERS.count }, (_, index) => ({
    compression: "none",
    // A getter, so that one layer is in memory at a time.
    get entries() {
      const content = randomBytes(FILLERS.mebibytes * MEBIBYTE);
      return [{ path: `filler-${index}`, type: /** @type {const} */ ("file"), content }];
    },
  }));
  const config = { Cmd: ["sleep", "infinity"] };
  await assembleOciLayout(join(work, "debian"), { layers: [debian], config });
  await assembleOciLayout(join(work, "large"), { layers: [debian, ...fillers], config });
  const { reference: tiny } = await assembleDemoImage(join(work, "tiny"));
  return { tiny, debian: `oci:${join(work, "debian")}`, large: `oci:${join(work, "large")}` };
}

/** Runs `use` with the nodes `holder` and `empty` of one build. */
export async function withPair(getFlags, main, use) {
  const daemons = [];
  try {
    for (const name of ["holder", "empty"]) {
      const own = ["--node-id", name, "--upload-limit", String(LINK_MIB_S), ...FLAGS];
      daemons.push(await startDaemon([...own, ...(await getFlags())], undefined, [], main));
    }
    const [holder, empty] = daemons;
    const { token } = await holder.call("POST", "/v1/cluster/join-tokens", {});
    await empty.call("POST", "/v1/cluster/join", { token });
    for (const daemon of daemons) {
      await until("both nodes", async () => {
        const nodes = await daemon.call("GET", "/v1/nodes").catch(() => undefined);
        return nodes?.items.filter(({ healthy }) => healthy).length === 2;
      });
    }
    return await use({ holder, empty });
  } finally {
    for (const daemon of daemons) await daemon.deleteSandboxes().catch(() => undefined);
    for (const daemon of daemons) await daemon.stop();
  }
}

async function createTemplate(daemon, image, node, more = {}) {
  const job = await daemon.call("POST", "/v1/templates/from-image", {
    source_image_ref: image,
    writable_layer_size: "1Gi",
    container_overrides: { resources: { cpu: "1000m", mem: "512Mi" } },
    distribution_scope: node,
    ...more,
  });
  await daemon.finish(job);
  return job.template_id;
}

/** Makes a template whose image only `holder` builds and holds. */
export async function createAtHolder(
  { holder, empty },
  image,
  /** @type {object} */ more = { on_demand: true, copies: 1 },
) {
  await holder.call("POST", "/v1/nodes/empty/drain", {});
  const id = await createTemplate(holder, image, undefined, more);
  await holder.call("POST", "/v1/nodes/empty/drain", { drained: false });
  await until("the template at the other node", async () => {
    const found = await empty.call("GET", `/v1/templates/${id}`).catch(() => undefined);
    const { drained } = await empty.call("GET", "/v1/nodes/empty");
    return found?.status === "READY" && !drained;
  });
  return id;
}

/** The release downloads and boots when a template names the node. */
function timeRelease(images, { flags, main }) {
  return withPair(
    () => flags,
    main,
    async ({ holder, empty }) => {
      // Waits for the trial guests, and converts the image.
      await createTemplate(holder, images.tiny, ["empty"]);
      await createAtHolder({ holder, empty }, images.large, { distribution_scope: ["holder"] });
      const began = performance.now();
      const template_id = await createTemplate(holder, images.large, ["empty"]);
      const sandbox = await empty.call("POST", "/v1/sandboxes", { template_id });
      await runCommand(empty, sandbox, ...PYTHON);
      return performance.now() - began;
    },
  );
}

/** The size of the cache would be less, because packs deflate metadata. */
export async function readFetchedBytes({ url }, reason = "") {
  const text = await (await fetch(`${url}/metrics`)).text();
  const samples = text.matchAll(/^templatecenter_chunk_fetched_bytes_total\{.*\} (\S+)$/gm);
  return [...samples]
    .filter(([line]) => line.includes(reason))
    .reduce((sum, [, bytes]) => sum + Number(bytes), 0);
}

/** Starts a sandbox at the empty node, and runs Python there. */
async function startPython(empty, template_id) {
  const before = await readFetchedBytes(empty);
  const began = performance.now();
  const sandbox = await empty.call("POST", "/v1/sandboxes", { template_id, node: "empty" });
  await runCommand(empty, sandbox, ...PYTHON);
  const ms = performance.now() - began;
  return { sandbox, ms, fetchedBytes: (await readFetchedBytes(empty)) - before };
}

/** Removes the chunks and the start lists, but leaves the node its base snapshot. */
export async function emptyCache(empty) {
  await empty.deleteSandboxes();
  await empty.kill();
  rmSync(join(empty.dataDir, "artifacts/chunks/cache"), { recursive: true, force: true });
  const images = join(empty.dataDir, "artifacts/chunks/images");
  for (const name of existsSync(images) ? readdirSync(images) : [])
    rmSync(join(images, name, "start.json"), { force: true });
  await empty.restart();
  await until("the holder", async () => {
    const { members } = await empty.call("GET", "/v1/cluster");
    return members.every(({ liveness }) => liveness === "alive");
  });
}

/** Reads a file that the host has in memory and the guest has not, alternately in two sandboxes. */
async function timeReads(readers) {
  const script = "echo 3 >/proc/sys/vm/drop_caches; dd if=/filler-0 of=/dev/null bs=1M";
  const times = readers.map(() => []);
  for (let round = 0; round <= READS; round++) {
    for (const [at, [daemon, sandbox]] of readers.entries()) {
      const began = performance.now();
      await runCommand(daemon, sandbox, "sh", "-c", script);
      if (round > 0) times[at].push(performance.now() - began);
    }
  }
  return times.map((all) => FILLERS.mebibytes / (median(all) / 1_000));
}

function measureOurs(images) {
  return withPair(
    () => [],
    undefined,
    async (pair) => {
      const { holder, empty } = pair;
      // Boots the node's base snapshot, which all images share.
      const tiny = await createAtHolder(pair, images.tiny);
      await empty.call("POST", "/v1/sandboxes", { template_id: tiny, node: "empty" });
      const small = await createAtHolder(pair, images.debian);
      const { artifact_id } = await holder.call("GET", `/v1/templates/${small}`);
      const { data_bytes: imageBytes } = await holder.call("GET", `/v1/artifacts/${artifact_id}`);
      const { fetchedBytes } = await startPython(empty, small);

      const template_id = await createAtHolder(pair, images.large);
      await emptyCache(empty);
      const { sandbox, ms } = await startPython(empty, template_id);
      const held = await holder.call("POST", "/v1/sandboxes", { template_id, node: "holder" });
      const began = performance.now();
      await runCommand(holder, held, ...PYTHON);
      const pythonMs = performance.now() - began;
      const [cached, atHolder] = await timeReads([
        [empty, sandbox],
        [holder, held],
      ]);
      return { imageBytes, fetchedBytes, ms, pythonMs, cached, atHolder };
    },
  );
}

export async function benchOnDemand() {
  const release = await prepareRelease();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const images = await assembleImages(work);
    const { imageBytes, fetchedBytes, ms, pythonMs, cached, atHolder } = await measureOurs(images);
    const rows = [
      printRow({
        name: "Share of a Debian image that an empty node fetches until Python's first output",
        ours: mib(fetchedBytes),
        reference: `${mib(imageBytes)} of data`,
        ratio: `${((100 * fetchedBytes) / imageBytes).toFixed(1)} %`,
        target: "at most 8 %",
        met: fetchedBytes <= imageBytes * 0.08,
      }),
      printRow({
        name: `Reading cached chunks in a guest, ${FILLERS.mebibytes} MiB, median of ${READS}`,
        ours: `${cached.toFixed(0)} MiB/s`,
        reference: `${atHolder.toFixed(0)} MiB/s at a holder`,
        ratio: (cached / atHolder).toFixed(2),
        target: "at least 0.8",
        met: cached >= atHolder * 0.8,
      }),
    ];
    const theirs = await timeRelease(images, release);
    rows.push(
      printRow({
        name: `Time to that output at an empty node, for 2 GB at ${LINK_MIB_S} MiB/s, without a start list`,
        ours: `${(ms / 1_000).toFixed(1)} s`,
        reference: `${(theirs / 1_000).toFixed(1)} s of release ${RELEASE}`,
        ratio: (ms / theirs).toFixed(2),
        target: "at most 0.1",
        met: ms <= theirs / 10,
      }),
    );
    console.log(`  Python alone, at a holder: ${(pythonMs / 1_000).toFixed(1)} s`);
    return rows;
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}

export async function benchChunkVersions() {
  const { count, mebibytes } = VERSIONS;
  const { oneBytes, allBytes } = await runTypeScript("chunk-versions.ts", [count, mebibytes]);
  return [
    printRow({
      name: `${count} versions of an image that differ by 4 %, complete in one chunk store, on disk`,
      ours: mib(allBytes),
      reference: `${mib(oneBytes)} of one`,
      ratio: (allBytes / oneBytes).toFixed(1),
      target: "at most 8 times",
      met: allBytes <= oneBytes * 8,
    }),
  ];
}
