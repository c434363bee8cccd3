// The memory of an idle node.
import { readFileSync } from "node:fs";
import { availableParallelism } from "node:os";
import { setTimeout as sleep } from "node:timers/promises";
import { startUntilOutput } from "../sandbox-measures.mjs";
import { printRow } from "../table.mjs";
import { untilPoolIsIdle } from "../warm-pool.mjs";
import { listOwnProcesses } from "./costs.mjs";
import { RELEASE } from "./sides.mjs";

const MAX_GROWTH_MB = 30;
/** Until the threads of the build have ended, and V8 has returned its free memory. */
const REST_S = 60;

/** Both nodes share the pages of Node.js and its libraries, so these count alike. */
const readPssMb = (pid) =>
  (Number(/^Pss:\s+(\d+) kB/m.exec(readFileSync(`/proc/${pid}/smaps_rollup`, "utf8"))[1]) * 1_024) /
  1e6;

async function* measureMemory(sides) {
  await sides.stop();
  const nodes = await sides.get();
  for (const { daemon, templateId } of nodes) {
    await startUntilOutput(daemon, { template_id: templateId });
    await daemon.deleteSandboxes();
    await untilPoolIsIdle(daemon);
  }
  await sleep(REST_S * 1_000);
  const [ours, theirs] = nodes.map((side) =>
    listOwnProcesses(side).reduce((sum, pid) => sum + readPssMb(pid), 0),
  );
  yield printRow({
    name: `A node on ${availableParallelism()} cores, ${REST_S} s after its only sandbox: memory without QEMU`,
    ours: `${ours.toFixed(0)} MB`,
    reference: `${theirs.toFixed(0)} MB of release ${RELEASE}`,
    ratio: `${(ours - theirs).toFixed(0)} MB more`,
    target: `at most ${MAX_GROWTH_MB} MB more`,
    met: ours - theirs <= MAX_GROWTH_MB,
  });
}

export const MEMORY_GROUPS = { memory: measureMemory };
