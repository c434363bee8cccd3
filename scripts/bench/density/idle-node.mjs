// Measures a node full of running, idle sandboxes. RUNNING sets their number; each takes 40 MiB.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { assembleDemoImage } from "../../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "../daemon-process.mjs";
import { readCpuS } from "../processor-time.mjs";
import { median, printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";

const RUNNING = Number(process.env.RUNNING ?? 300);
const AT_ONCE = 4;
/** Until the daemon has measured the new sandboxes, and has given up the warm pool. */
const SETTLE_S = 40;
/** Includes all periodic work of the daemon. */
const REST_S = 60;
const LISTS = 21;

async function inGroups(items, work) {
  const results = [];
  for (let at = 0; at < items.length; at += AT_ONCE) {
    results.push(...(await Promise.all(items.slice(at, at + AT_ONCE).map(work))));
  }
  return results;
}

async function timeList(daemon) {
  const began = performance.now();
  const { items } = await daemon.call("GET", "/v1/sandboxes");
  if (items.length !== RUNNING) throw new Error(`the list has ${items.length} sandboxes`);
  return performance.now() - began;
}

async function measure(daemon, { template_id }) {
  // The daemon also records the metrics of E2B's sandboxes.
  const start = () =>
    daemon.call("POST", "/e2b/sandboxes", { templateID: template_id, timeout: 3_600 });
  await inGroups(Array.from({ length: RUNNING }), start);
  const { items: sandboxes } = await daemon.call("GET", "/v1/sandboxes");
  await untilPoolIsIdle(daemon);
  await sleep(SETTLE_S * 1_000);
  const readGuestsS = () => sandboxes.reduce((sum, { pid }) => sum + readCpuS(pid), 0);
  const [daemonS, guestsS] = [readCpuS(daemon.pid), readGuestsS()];
  await sleep(REST_S * 1_000);
  const restPct = ((readCpuS(daemon.pid) - daemonS) / REST_S) * 100;
  const guestsPct = ((readGuestsS() - guestsS) / REST_S) * 100;
  const lists = [];
  for (let round = 0; round < LISTS; round++) lists.push(await timeList(daemon));
  const responds = async (one) =>
    (await run(daemon, one, "cat", "/etc/hostname")) === `${one.sandbox_id}\n`;
  const responding = (await inGroups(sandboxes, responds)).filter(Boolean).length;
  return [
    printRow({
      name: `${RUNNING} running idle sandboxes on one node: those that run a command afterwards`,
      ours: String(responding),
      ratio: (responding / RUNNING).toFixed(2),
      target: "all",
      met: responding === RUNNING,
    }),
    printRow({
      name: `The daemon beside them, over ${REST_S} s`,
      ours: `${restPct.toFixed(2)} % of a core`,
      reference: `${guestsPct.toFixed(0)} % of their QEMUs`,
      ratio: (restPct / guestsPct).toFixed(2),
      target: "under 2 % of a core",
      met: restPct < 2,
    }),
    printRow({
      name: `Their list, median of ${LISTS}`,
      ours: `${median(lists).toFixed(0)} ms`,
      ratio: `at most ${Math.max(...lists).toFixed(0)} ms`,
      target: "under 50 ms",
      met: median(lists) < 50,
    }),
  ];
}

export async function benchIdleNode() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    return await measure(daemon, await makeDemoTemplate(daemon, reference));
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
