// Measures what it costs that a guest's syncs reach the host's disk, against `disk_sync: false`.
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, run, startDaemon } from "./daemon-process.mjs";
import { median, printRow } from "./table.mjs";

const ROUNDS = 5;
const FLAGS = ["--sandbox-pool-size", "0"];

/** @returns the milliseconds of each step in the life of one sandbox */
async function timeSteps(daemon, request) {
  const times = {};
  const time = async (name, work) => {
    const began = performance.now();
    const result = await work();
    times[name] = performance.now() - began;
    return result;
  };
  const sandbox = await time("A start", () => daemon.call("POST", "/v1/sandboxes", request));
  const shell = (script) => run(daemon, sandbox, "sh", "-ec", script);
  const path = `/v1/sandboxes/${sandbox.sandbox_id}`;
  await shell("mkdir /small; cd /small; for n in $(busybox seq 300); do echo $n > $n; done");
  await time("300 small files, each synced", () => shell("busybox sync /small/*"));
  await time("A synced file of 32 MiB", () =>
    shell("busybox dd if=/dev/zero of=/large bs=1M count=32 conv=fsync"),
  );
  await time("A pause after that", () => daemon.call("POST", `${path}/pause`));
  await daemon.call("DELETE", path);
  return times;
}

export async function benchDiskSync() {
  const dir = await mkdtemp(join(tmpdir(), "tc-bench-sync-"));
  const daemon = await startDaemon(FLAGS);
  try {
    const { template_id } = await makeDemoTemplate(
      daemon,
      (await assembleDemoImage(dir)).reference,
    );
    const [synced, unsynced] = [[], []];
    for (let round = 0; round < ROUNDS; round++) {
      synced.push(await timeSteps(daemon, { template_id }));
      unsynced.push(await timeSteps(daemon, { template_id, disk_sync: false }));
    }
    return Object.keys(synced[0]).map((name) => {
      const [ours, other] = [synced, unsynced].map((all) => median(all.map((one) => one[name])));
      return printRow({
        name: `${name}, against --no-disk-sync`,
        ours: `${ours.toFixed(0)} against ${other.toFixed(0)} ms`,
        ratio: (ours / other).toFixed(2),
        target: "printed",
        met: true,
      });
    });
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    await rm(dir, { recursive: true, force: true });
  }
}
