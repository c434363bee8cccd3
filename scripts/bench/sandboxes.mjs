// Compares restores with bare QEMU and with a cold boot, and measures the memory that 20 sandboxes
// share.
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { bareQemu, makeBootedTemplate } from "./bare-qemu.mjs";
import { startDaemon } from "./daemon-process.mjs";
import {
  firstResponse,
  interleave,
  sandboxStarter,
  timeMany,
  timeOne,
  withVms,
} from "./restores.mjs";
import { median, printRow } from "./table.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

const RUNS = 21;
const AT_ONCE = 50;
const ms = (value) => `${value.toFixed(0)} ms`;

/** Resident and proportional size of the mappings of one memory file, summed over all sandboxes. */
function shared(sandboxes) {
  const files = new Set();
  let resident = 0;
  let proportional = 0;
  for (const { pid } of sandboxes) {
    const blocks = readFileSync(`/proc/${pid}/smaps`, "utf8").split(/^(?=[0-9a-f]+-[0-9a-f]+ )/m);
    for (const block of blocks) {
      const path = /\s(\/\S*\/memory)$/m.exec(block.split("\n")[0])?.[1];
      if (path === undefined) continue;
      files.add(path);
      resident += Number(/^Rss:\s+(\d+)/m.exec(block)[1]);
      proportional += Number(/^Pss:\s+(\d+)/m.exec(block)[1]);
    }
  }
  return { files: files.size, resident, proportional };
}

const sharedRow = (sandboxes) =>
  withVms(sandboxes, 20, async (started) => {
    await Promise.all(started.map(({ port }) => firstResponse(port)));
    const { files, resident, proportional } = shared(started);
    return printRow({
      name: "20 sandboxes of one snapshot: guest memory they use, against as if each had its own",
      ours: `${Math.round(proportional / 1024)} MiB in ${files} file`,
      reference: `${Math.round(resident / 1024)} MiB`,
      ratio: (resident / proportional).toFixed(1),
      target: "one memory file",
      met: files === 1,
    });
  });

function againstBare(name, ours, bare) {
  const row = printRow({
    name,
    ours: ms(ours.running),
    reference: `${ms(bare.running)} of bare QEMU`,
    ratio: (ours.running / bare.running).toFixed(2),
    target: "at most 1.3",
    met: ours.running <= 1.3 * bare.running,
  });
  if (ours.returned !== undefined) console.log(`  the API's response: ${ms(ours.returned)}`);
  console.log(`  the guest's response: ${ms(ours.respondedMs)} against ${ms(bare.respondedMs)}`);
  return row;
}

async function compare(work, reference, daemons) {
  const templates = [];
  for (const daemon of daemons) templates.push(await makeBootedTemplate(daemon, reference));
  const cold = median(templates.map(({ replicas }) => replicas[0].timings.first_answer_ms));
  const [usual, unpooled] = daemons.map((daemon, index) =>
    sandboxStarter(daemon, templates[index]),
  );
  const rootfs = join(work, "rootfs.ext4");
  await daemons[1].cli("artifact", "download", templates[1].artifact_id, "--output", rootfs);
  const qemu = await withVms(unpooled, 1, ([{ pid }]) => bareQemu(pid, work, rootfs));
  const whenIdle = (time) => (prepare) => untilPoolIsIdle(daemons[0]).then(() => time(prepare));
  const [ours, fresh, bare] = await interleave([usual, unpooled, qemu], RUNS, whenIdle(timeOne));
  const bursts = () => interleave([usual, qemu], 3, whenIdle(timeMany(AT_ONCE)));
  return [
    againstBare("Sandbox of a template in demand: guest running, median", ours, bare),
    againstBare("Sandbox restored without the warm pool", fresh, bare),
    printRow({
      name: "First HTTP response of a template in demand: restore against cold boot, median",
      ours: ms(ours.respondedMs),
      reference: ms(cold),
      ratio: (cold / ours.respondedMs).toFixed(1),
      target: "at least 30 times faster",
      met: cold / ours.respondedMs >= 30,
    }),
    againstBare(
      `${AT_ONCE} sandboxes of one snapshot at once: the API's last response, median`,
      ...(await bursts()),
    ),
    againstBare("The same from the fourth such burst on", ...(await bursts())),
    await sharedRow(unpooled),
  ];
}

export async function benchSandboxes() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const { reference } = await assembleDemoImage(join(work, "image"));
  const daemons = [];
  try {
    for (const flags of [[], ["--sandbox-pool-size", "0"]]) daemons.push(await startDaemon(flags));
    return await compare(work, reference, daemons);
  } finally {
    for (const daemon of daemons) await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
