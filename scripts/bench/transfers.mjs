// Compares files into and out of a sandbox, and the daemon's processor time for a download through
// the gateway, with release f9e846cc.
import { randomBytes } from "node:crypto";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { readCpuS } from "./processor-time.mjs";
import { prepareRelease, RELEASE } from "./release.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 3;
const FILE_BYTES = 100_000_000;
const GATEWAY_BYTES = 200 * 1_048_576;
const FLAGS = ["--sandbox-pool-size", "0"];

/** Returns the rates in MB/s. */
async function measureFiles(daemon, { sandbox_id }, bytes) {
  const url = `${daemon.url}/v1/sandboxes/${sandbox_id}/files?path=/tmp/a`;
  const began = performance.now();
  await fetch(url, { method: "PUT", body: bytes });
  const written = performance.now();
  const copy = await (await fetch(url)).arrayBuffer();
  const read = performance.now();
  if (!bytes.equals(Buffer.from(copy))) throw new Error("the file came back changed");
  const rate = (ms) => FILE_BYTES / 1_000 / ms;
  return { into: rate(written - began), outOf: rate(read - written) };
}

/** Returns the daemon's processor time for a file from the web server of the demo's image. */
async function measureGateway(daemon, sandbox) {
  await run(daemon, sandbox, "busybox", "truncate", "-s", String(GATEWAY_BYTES), "/www/large");
  const headers = { "x-sandbox-id": sandbox.sandbox_id, "x-sandbox-port": "8080" };
  const before = readCpuS(daemon.pid);
  const response = await fetch(`${daemon.url}/large`, { headers });
  let received = 0;
  for await (const part of response.body) received += part.length;
  if (received !== GATEWAY_BYTES) throw new Error(`the gateway sent ${received} bytes`);
  return readCpuS(daemon.pid) - before;
}

async function measure({ daemon, template_id }, bytes) {
  const sandbox = await daemon.call("POST", "/v1/sandboxes", { template_id });
  const files = await measureFiles(daemon, sandbox, bytes);
  await run(daemon, sandbox, "busybox", "rm", "/tmp/a");
  const gateway = await measureGateway(daemon, sandbox);
  await daemon.deleteSandboxes();
  return { ...files, gateway };
}

const ROWS = [
  { key: "into", name: "100 MB into a sandbox", unit: "MB/s", least: 3 },
  { key: "outOf", name: "100 MB out of a sandbox", unit: "MB/s", least: 2 },
  {
    key: "gateway",
    name: "200 MiB through the gateway: the daemon's processor time",
    unit: "s",
    most: 0.2,
  },
];

function printResult(
  /** @type {{ key: string, name: string, unit: string, least?: number, most?: number }} */ {
    key,
    name,
    unit,
    least,
    most,
  },
  results,
) {
  const values = results.map((runs) => runs.map((one) => one[key]));
  const [ours, theirs] = values.map(median);
  const format = (value) => value.toFixed(unit === "s" ? 2 : 1);
  const row = printRow({
    name: `${name}, median of ${RUNS}`,
    ours: `${format(ours)} ${unit}`,
    reference: `${format(theirs)} ${unit} of release ${RELEASE}`,
    ratio: (ours / theirs).toFixed(2),
    target: least === undefined ? `at most ${most} times` : `at least ${least} times`,
    met: least === undefined ? ours <= most * theirs : ours >= least * theirs,
  });
  console.log(`  each run: ${values.map((all) => all.map(format).join(", ")).join(" against ")}`);
  return row;
}

export async function benchTransfers() {
  const release = await prepareRelease();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemons = [];
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    daemons.push(await startDaemon(FLAGS));
    daemons.push(await release.start(FLAGS));
    const sides = [];
    for (const daemon of daemons) {
      sides.push({ daemon, template_id: (await makeDemoTemplate(daemon, reference)).template_id });
    }
    const bytes = randomBytes(FILE_BYTES);
    const results = sides.map(() => []);
    for (let round = 0; round < RUNS; round++) {
      for (const [at, side] of sides.entries()) results[at].push(await measure(side, bytes));
    }
    return ROWS.map((row) => printResult(row, results));
  } finally {
    for (const daemon of daemons) {
      await daemon.deleteSandboxes();
      await daemon.stop();
    }
    rmSync(work, { recursive: true, force: true });
  }
}
