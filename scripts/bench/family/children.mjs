// Measures what an image costs that adds one file to a base of very many files, here and in 0.4.0.
import { readFileSync, writeFileSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { makeLayer, startCountingRegistry } from "../../lib/counting-registry.mjs";
import { startDaemon } from "../daemon-process.mjs";
import { prepareRelease } from "../release.mjs";
import { median, printRow } from "../table.mjs";
import { measureCosts, mib, seconds, untilQuiet } from "./costs.mjs";
import { startDockerApi } from "./engines.mjs";
import { measureIsolated } from "./isolate.mjs";
import { busyboxLayer, manyFilesLayer } from "./layers.mjs";

/** Each child adds its file at another place of the tree. */
const PATHS = ["added", "files/0/0/added", "files/1500/5/new/added"];
/** A conversion's threads end after 3 s, so each child starts with new threads. */
const REST_MS = 2_000;
const MAX_DISK_BYTES = 2 ** 20;
const MAX_KEPT_SHARE = 0.1;

export async function benchChildren() {
  await manyFilesLayer();
  const { main, flags } = await prepareRelease("df53355a");
  return measureIsolated(import.meta.url, { main, flags });
}

function readMemory(pid, field) {
  const status = readFileSync(`/proc/${pid}/status`, "utf8");
  return Number(new RegExp(`${field}:\\s+(\\d+)`).exec(status)[1]) * 1024;
}

async function measureDaemon(daemon, { registry, tiny, base, children }) {
  const pull = async (docker, image) => {
    // Resets the peak.
    writeFileSync(`/proc/${daemon.pid}/clear_refs`, "5");
    const costs = await measureCosts({ registry, dirs: [daemon.dataDir] }, async () => {
      await docker("pull", "-q", image);
      await sleep(REST_MS);
    });
    const [peakBytes, endBytes] = ["VmHWM", "VmRSS"].map((field) => readMemory(daemon.pid, field));
    return { ...costs, peakBytes, endBytes };
  };
  try {
    const docker = await startDockerApi(daemon);
    await docker("run", "--rm", tiny, "true");
    await untilQuiet();
    const restBytes = readMemory(daemon.pid, "VmRSS");
    const first = await pull(docker, base);
    const each = [];
    for (const image of children) each.push(await pull(docker, image));
    const list = (field) => each.map((one) => one[field]);
    return {
      first,
      restBytes,
      cpuMs: median(list("cpuMs")),
      diskBytes: median(list("diskBytes")),
      peakBytes: Math.max(...list("peakBytes")),
      keptBytes: each.at(-1).endBytes - restBytes,
    };
  } finally {
    await daemon.stop();
  }
}

export async function measure({ main, flags }) {
  const registry = await startCountingRegistry();
  const layers = [await busyboxLayer(), await manyFilesLayer()];
  const children = [];
  for (const [n, path] of PATHS.entries()) {
    const own = await makeLayer([{ type: "file", path, content: `${n}\n` }]);
    children.push(registry.add(`child-${n}`, [...layers, own]));
  }
  const tiny = registry.add("busybox", layers.slice(0, 1));
  const images = { registry, tiny, base: registry.add("base", layers), children };
  const ours = await measureDaemon(await startDaemon(), images);
  const old = await measureDaemon(await startDaemon(flags, undefined, [], main), images);
  const compare = (name, field, format, most) =>
    printRow({
      name: `A child that adds one file to 300,000: ${name}`,
      ours: format(ours[field]),
      reference: `${format(old[field])} of 0.4.0`,
      ratio: (ours[field] / old[field]).toFixed(2),
      target: `at most ${format(most)}`,
      met: ours[field] <= most,
    });
  const rows = [
    compare("processor time", "cpuMs", seconds, old.cpuMs / 4),
    compare("disk", "diskBytes", (bytes) => `${Math.round(bytes / 1024)} KiB`, MAX_DISK_BYTES),
    compare("the daemon's peak memory", "peakBytes", mib, old.peakBytes / 2),
    compare(
      "memory that stays after the base and its children",
      "keptBytes",
      mib,
      old.keptBytes * MAX_KEPT_SHARE,
    ),
  ];
  for (const [name, { first, restBytes }] of Object.entries({ here: ours, "in 0.4.0": old })) {
    const memory = [restBytes, first.peakBytes, first.endBytes].map(mib).join(", ");
    console.log(`  the base ${name}: ${seconds(first.cpuMs)}, ${mib(first.diskBytes)} of disk`);
    console.log(`    memory before, at most and afterwards: ${memory}`);
  }
  return rows;
}
