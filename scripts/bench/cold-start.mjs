// Measures how long Python's start waits for chunks on a node that lacks its image, when the image
// has been started before on its holder, 20 ms away.
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { connect, createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { run } from "./daemon-process.mjs";
import { debianImages } from "./image-inputs.mjs";
import { PYTHON, createAtHolder, emptyCache, readFetchedBytes, withPair } from "./on-demand.mjs";
import { prepareRelease } from "./release.mjs";
import { median, printRow } from "./table.mjs";

const RELEASE = "df53355a";
const ROUND_TRIP_MS = 20;
const CHUNK_BYTES = 64 * 1024;
/** A node announces one host for both its ports, so the relays have the same ports at this host. */
const RELAY_HOST = "127.0.0.2";
/** Lets a node finish the work that follows its start, or the end of a sandbox. */
const SETTLE_MS = 2_000;

function forwardLate(from, to) {
  const later = (action) => setTimeout(action, ROUND_TRIP_MS / 2);
  from.on("data", (bytes) => later(() => to.write(bytes)));
  from.on("close", () => later(() => to.end()));
  from.on("error", () => undefined);
}

/** Finds a free port on 127.0.0.1, and relays connections to it. @returns that port */
async function startRelay(relays) {
  const probe = createServer();
  await once(probe.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (probe.address());
  const relay = createServer({ noDelay: true }, (near) => {
    const far = connect({ host: "127.0.0.1", port, noDelay: true });
    forwardLate(near, far);
    forwardLate(far, near);
  });
  relays.push(relay);
  await once(relay.listen(port, RELAY_HOST), "listening");
  await once(probe.close(), "close");
  return port;
}

/** @returns the flags of a node that others reach only through relays */
async function delayNode(relays) {
  const [members, data] = [await startRelay(relays), await startRelay(relays)];
  return [
    ...["--p2p-listen", `/ip4/127.0.0.1/tcp/${members}`, "--swarm-port", String(data)],
    ...["--p2p-announce", `/ip4/${RELAY_HOST}/tcp/${members}`],
  ];
}

/** @returns the milliseconds from the request for a sandbox to the end of its command */
async function timeCommand(daemon, template_id, command) {
  const began = performance.now();
  const sandbox = await daemon.call("POST", "/v1/sandboxes", {
    template_id,
    node: "self",
    idle: true,
  });
  await run(daemon, sandbox, ...command);
  const ms = performance.now() - began;
  await daemon.deleteSandboxes();
  return ms;
}

/** The waiting is the difference from a start that finds all its chunks in the cache. */
async function timeColdStart(empty, { tiny, debian }) {
  await emptyCache(empty);
  // Starts the workers, the disk server and the base snapshot, which all images share.
  await timeCommand(empty, tiny, ["/bin/sh", "-c", ":"]);
  await sleep(SETTLE_MS);
  const before = await readFetchedBytes(empty, "demand");
  const coldMs = await timeCommand(empty, debian, PYTHON);
  const missed = ((await readFetchedBytes(empty, "demand")) - before) / CHUNK_BYTES;
  await sleep(SETTLE_MS);
  const cachedMs = await timeCommand(empty, debian, PYTHON);
  return { waitMs: coldMs - cachedMs, cachedMs, missed };
}

/** @param earlier the commands that have run on the holder, each in its own sandbox */
async function measure(
  images,
  /** @type {{ flags?: string[], main?: string }} */ { flags = [], main },
  earlier,
  rounds,
) {
  const relays = [];
  const getFlags = async () => [...flags, ...(await delayNode(relays))];
  try {
    return await withPair(getFlags, main, async (pair) => {
      const tiny = await createAtHolder(pair, images.tiny);
      const debian = await createAtHolder(pair, images.debian);
      for (const command of earlier) await timeCommand(pair.holder, debian, command);
      const all = [];
      while (all.length < rounds) all.push(await timeColdStart(pair.empty, { tiny, debian }));
      const middle = (field) => Math.round(median(all.map((one) => one[field])));
      const [waitMs, missed, cachedMs] = ["waitMs", "missed", "cachedMs"].map(middle);
      return { waitMs, text: `${waitMs} ms beyond ${cachedMs} ms, ${missed} missed chunks` };
    });
  } finally {
    for (const relay of relays) relay.close();
  }
}

export async function benchColdStart(rounds = 3) {
  const release = await prepareRelease(RELEASE);
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const images = {
      tiny: (await assembleDemoImage(join(work, "tiny"))).reference,
      debian: (await debianImages()).references.v1,
    };
    const ours = await measure(images, {}, [["true"], PYTHON], rounds);
    const theirs = await measure(images, release, [["true"], PYTHON], rounds);
    const row = printRow({
      name: `Waiting in Python's start on a node without the image, ${ROUND_TRIP_MS} ms from a holder that has run \`true\` and Python, median of ${rounds}`,
      ours: ours.text,
      reference: `${theirs.text} of 0.4.0`,
      ratio: (ours.waitMs / theirs.waitMs).toFixed(2),
      target: "at most 0.2",
      met: ours.waitMs <= theirs.waitMs / 5,
    });
    // That release prefetches only what an image's very first guest has read.
    const best = await measure(images, release, [PYTHON], rounds);
    console.log(`  0.4.0 when Python was the image's first command: ${best.text}`);
    return [row];
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
