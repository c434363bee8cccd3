// Measures what an open page costs two nodes with 10,000 sandboxes, against 0.5.0: while nothing
// changes, and while sandboxes come and go. PAGES_MAIN names the main.js of another build to compare with.
import { mkdtempDisposableSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { chromium } from "playwright-core";
import { assembleOciLayout } from "../lib/oci-layout.mjs";
import { buildReleased } from "../lib/released.mjs";
import { findChromium } from "../lib/tools.mjs";
import { startCluster, until } from "./local-cluster.mjs";
import { readMainThreadS } from "./processor-time.mjs";
import { printRow } from "./table.mjs";

/** @import { LayerEntry } from "../lib/oci-layout.mjs" */

const RELEASE = "1db22f29";
const SANDBOXES = 10_000;
const STARTED_AT_ONCE = 16;
/** Several browsers show each page, so that its cost stands out from that of the nodes alone. */
const BROWSERS = 8;
/** A multiple of every period in which a page is loaded again. */
const WINDOW_MS = 30_000;
const SETTLE_MS = 12_000;
/** More often than any page follows. */
const CHANGE_MS = 500;

const sum = (values) => values.reduce((total, one) => total + one, 0);

async function startSide(ending, image, main) {
  const { daemons, stop } = await startCluster(2, [], undefined, main);
  ending.defer(stop);
  const [first] = daemons;
  const container_overrides = { resources: { mem: "128Mi" } };
  const request = { source_image_ref: image, writable_layer_size: "64Mi", container_overrides };
  const job = await first.finish(await first.call("POST", "/v1/templates/from-image", request));
  let started = 0;
  /** A node expects each new sandbox to take memory for a few seconds. */
  const start = () => {
    const { call } = daemons[started++ % daemons.length];
    const wanted = { template_id: job.template_id, node: "self" };
    return until("memory for a sandbox", () =>
      call("POST", "/v1/sandboxes", wanted).catch((error) => {
        if (error.code !== "no_capacity") throw error;
      }),
    );
  };
  const { sandbox_id } = await start();
  const fill = async () => {
    while (started < SANDBOXES) await start();
  };
  await Promise.all(Array.from({ length: STARTED_AT_ONCE }, fill));
  return { daemons, start, ids: { SANDBOX: sandbox_id, TEMPLATE: job.template_id } };
}

async function change({ daemons, start }, signal) {
  for (const began = performance.now(); !signal.aborted;) {
    const { sandbox_id } = await start();
    await sleep(CHANGE_MS - ((performance.now() - began) % CHANGE_MS));
    await daemons[0].call("DELETE", `/v1/sandboxes/${sandbox_id}`);
  }
}

/** @returns the milliseconds that both main threads work in a second */
async function measure(browser, side, path, isBusy) {
  await using ending = new AsyncDisposableStack();
  for (let count = 0; path !== undefined && count < BROWSERS; count++) {
    const page = await ending.use(await browser.newContext()).newPage();
    await page.goto(side.daemons[0].url + path.replace(/[A-Z]+/, (name) => side.ids[name]));
  }
  const ended = new AbortController();
  const changing = isBusy ? change(side, ended.signal) : undefined;
  const read = () => sum(side.daemons.map(({ pid }) => readMainThreadS(pid)));
  await sleep(SETTLE_MS);
  const before = read();
  await sleep(WINDOW_MS);
  const seconds = read() - before;
  ended.abort();
  await changing;
  return (1e6 * seconds) / WINDOW_MS;
}

const PATHS = [
  "/ui/",
  "/ui/sandboxes",
  "/ui/nodes/n0",
  "/ui/sandboxes/SANDBOX",
  "/ui/templates/TEMPLATE",
];

export async function benchPages() {
  await using ending = new AsyncDisposableStack();
  const dir = ending.use(mkdtempDisposableSync(join(tmpdir(), "templatecenter-bench-"))).path;
  /** @type {LayerEntry[]} */
  const entries = [{ path: "file", type: "file", content: Buffer.from("content") }];
  await assembleOciLayout(dir, { layers: [{ entries }], tag: "small" });
  const sides = [];
  for (const main of [undefined, process.env.PAGES_MAIN ?? (await buildReleased(RELEASE))])
    sides.push(await startSide(ending, `oci:${dir}:small`, main));
  const args = ["--disable-gpu", "--disable-background-networking"];
  const browser = ending.use(await chromium.launch({ executablePath: findChromium(), args }));
  const rows = [];
  for (const isBusy of [true, false]) {
    // Both clusters work at the same time, so that a change of the host's speed affects both.
    const measureBoth = (path) =>
      Promise.all(sides.map((side) => measure(browser, side, path, isBusy)));
    const alone = await measureBoth(undefined);
    for (const path of PATHS) {
      const costs = await measureBoth(path);
      const [ours, theirs] = costs.map((ms, side) => Math.max(0, ms - alone[side]) / BROWSERS);
      rows.push(
        printRow({
          name: `${path} beside ${SANDBOXES} ${isBusy ? "changing" : "unchanged"} sandboxes`,
          ours: `${ours.toFixed(1)} ms a second`,
          reference: `${theirs.toFixed(1)} ms; the nodes alone: ${alone.map((ms) => ms.toFixed(1)).join(" and ")}`,
          ratio: theirs > 0 ? (ours / theirs).toFixed(2) : "none",
          target: "at most 1",
          met: ours <= theirs,
        }),
      );
    }
  }
  return rows;
}
