// Measures sandboxes through E2B's SDK, against release f9e846cc: until the first command's output,
// many at once, and pauses.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { prepareRelease, RELEASE } from "./release.mjs";
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";
import { untilPoolIsIdle } from "./warm-pool.mjs";

const RUNS = 15;
const TOGETHER = 20;

async function measure(daemon, reference) {
  try {
    const { template_id } = await makeDemoTemplate(daemon, reference);
    const run = (runs) => runTypeScript("e2b.ts", [daemon.url, template_id, runs, TOGETHER]);
    const { first, created, paused, resumed, togetherMs } = await run(RUNS);
    const later = [];
    for (let burst = 0; burst < 4; burst++) {
      await untilPoolIsIdle(daemon);
      later.push((await run(0)).togetherMs);
    }
    return {
      first: median(first),
      created: median(created),
      paused: median(paused),
      resumed: median(resumed),
      together: togetherMs,
      repeated: median(later.slice(1)),
    };
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
  }
}

export async function benchE2b() {
  const release = await prepareRelease();
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const ours = await measure(await startDaemon(), reference);
    const theirs = await measure(await release.start([]), reference);
    const row = (key, name, target, met) =>
      printRow({
        name,
        ours: `${Math.round(ours[key])} ms`,
        reference: `${Math.round(theirs[key])} ms of release ${RELEASE}`,
        ratio: (ours[key] / theirs[key]).toFixed(2),
        target,
        met,
      });
    const part = (key, name, parts) =>
      row(key, name, `at most 1/${parts}`, ours[key] <= theirs[key] / parts);
    const inSecond = (key, name) => row(key, name, "at most 1000 ms", ours[key] <= 1_000);
    return [
      part("first", "Sandbox.create until a command's output, by E2B's SDK, median", 4),
      inSecond("created", "Of that, Sandbox.create"),
      part("together", `The same for ${TOGETHER} sandboxes at once, until the last`, 3),
      part("repeated", "The same from the third such burst on, median of 3", 3),
      inSecond("paused", "Sandbox.pause of 256 MiB, median"),
      inSecond("resumed", "Sandbox.connect to a paused one until a command's output, median"),
    ];
  } finally {
    rmSync(work, { recursive: true, force: true });
  }
}
