// Measures containers that together read several times their node's memory, under a real limit.
// READERS, READ_MIB and NODE_MIB change the sizes, and DAEMON_FLAGS gives flags to the daemon.
import { readFileSync } from "node:fs";
import { startCountingRegistry } from "../../lib/counting-registry.mjs";
import { run, startDaemon } from "../daemon-process.mjs";
import { busyboxLayer, randomLayer } from "../family/layers.mjs";
import { convertImage } from "../sandbox-measures.mjs";
import { printRow } from "../table.mjs";
import { importTypeScript } from "../typescript.mjs";

const READERS = Number(process.env.READERS ?? 16);
const READ_MIB = Number(process.env.READ_MIB ?? 1_024);
const NODE_MIB = Number(process.env.NODE_MIB ?? 3_072);
const FILE_MIB = 16;
const READ = "for file in /task/*; do busybox dd if=$file of=/dev/null bs=1M; done";
const ENTER_CGROUP = ["sh", "-ec", 'echo $$ >"$0/cgroup.procs"; exec "$@"'];

function readUsedMib({ dir }) {
  const fields = readFileSync(`${dir}/memory.stat`, "utf8").matchAll(/^(?:rss|anon|shmem) (\d+)/gm);
  return [...fields].reduce((mib, [, bytes]) => mib + Number(bytes) / 2 ** 20, 0);
}

async function measure(daemon, cgroup, image) {
  const request = await convertImage(daemon, image);
  const sandboxes = [];
  while (sandboxes.length < READERS)
    sandboxes.push(await daemon.call("POST", "/v1/sandboxes", request));
  let peakMib = 0;
  const sampler = setInterval(() => (peakMib = Math.max(peakMib, readUsedMib(cgroup))), 100);
  const began = performance.now();
  const reads = await Promise.allSettled(
    sandboxes.map((one) => run(daemon, one, "sh", "-ec", READ)),
  );
  const seconds = (performance.now() - began) / 1_000;
  clearInterval(sampler);
  for (const read of reads) if (read.status === "rejected") console.error(read.reason);
  const finished = reads.filter(({ status }) => status === "fulfilled").length;
  const { items } = await daemon.call("GET", "/v1/sandboxes");
  // A pause ends the VM's process.
  const paused = sandboxes.filter(({ pid }) => !items.some((one) => one.pid === pid)).length;
  return printRow({
    name: `${READERS} containers of ${sandboxes[0].memory_mib} MiB that each read ${READ_MIB} MiB at once, on a node with ${NODE_MIB} MiB`,
    ours: `${finished} finish in ${seconds.toFixed(0)} s, and ${paused} are paused`,
    ratio: `at most ${peakMib.toFixed(0)} MiB used`,
    target: "all finish, and none is paused",
    met: finished === READERS && paused === 0 && cgroup.countKills() === 0,
  });
}

export async function benchFullNode() {
  if (process.getuid() !== 0) throw new Error("this bench needs root, for its cgroup");
  const { createMemoryCgroup } = await importTypeScript("test/support/memory-cgroup.ts");
  const layers = [await busyboxLayer(), await randomLayer(READ_MIB / FILE_MIB, FILE_MIB)];
  const registry = await startCountingRegistry();
  const cgroup = createMemoryCgroup(NODE_MIB);
  const flags = process.env.DAEMON_FLAGS?.match(/\S+/g) ?? [];
  const daemon = await startDaemon(flags, undefined, [], undefined, [...ENTER_CGROUP, cgroup.dir]);
  try {
    return [await measure(daemon, cgroup, registry.add("files", layers))];
  } finally {
    await daemon.deleteSandboxes().finally(daemon.stop);
    await cgroup.remove();
    registry.stop();
  }
}
