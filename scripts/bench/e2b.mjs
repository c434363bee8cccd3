// Measures sandboxes through E2B's SDK: until the first command's output, many at once, and pauses.
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, startDaemon } from "./daemon-process.mjs";
import { median, printRow } from "./table.mjs";
import { runTypeScript } from "./typescript.mjs";

const RUNS = 15;
const TOGETHER = 20;

const row = (name, ms, max) =>
  printRow({
    name,
    ours: `${Math.round(ms)} ms`,
    ratio: `${Math.round(ms)} ms`,
    target: `at most ${max} ms`,
    met: ms <= max,
  });

export async function benchE2b() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const { template_id } = await makeDemoTemplate(daemon, reference);
    const args = [daemon.url, template_id, RUNS, TOGETHER];
    const { first, paused, resumed, togetherMs } = await runTypeScript("e2b.ts", args);
    return [
      row("Sandbox.create until a command's output, by E2B's SDK, median", median(first), 1_000),
      row(`The same for ${TOGETHER} sandboxes at once, until the last`, togetherMs, 10_000),
      row("Sandbox.pause of 256 MiB, median", median(paused), 1_000),
      row(
        "Sandbox.connect to a paused one until a command's output, median",
        median(resumed),
        1_000,
      ),
    ];
  } finally {
    await daemon.deleteSandboxes();
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
