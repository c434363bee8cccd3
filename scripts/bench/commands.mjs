// Compares the processor time of CLI commands with that of an empty Node.js program.
import { spawnSync } from "node:child_process";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { makeDemoTemplate, root, startDaemon } from "./daemon-process.mjs";
import { median, printRow } from "./table.mjs";

const RUNS = 15;
const MAX_RATIO = 3;
const TIMED = 'TIMEFORMAT="%U %S"; time "$@" >/dev/null 2>&1';

/** Processor time of one Node.js process, in milliseconds. */
function processorMs(args) {
  const { status, stderr } = spawnSync("bash", ["-c", TIMED, "bash", process.execPath, ...args], {
    env: { ...process.env, LC_ALL: "C" },
    encoding: "utf8",
  });
  if (status !== 0) throw new Error(`${args.join(" ")} ended with ${status}`);
  const [user, system] = stderr.trim().split(" ").map(Number);
  return (user + system) * 1_000;
}

export async function benchCommands() {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const template = await makeDemoTemplate(daemon, reference);
    const client = [join(root, "dist/daemon/main.js"), "--data-dir", daemon.dataDir];
    const commands = {
      "--version": [],
      "--help": [],
      "tpl list": [],
      "sandbox run": [template.template_id],
    };
    const empty = [];
    const taken = Object.keys(commands).map(() => []);
    // Interleaves the commands, so that a busy moment of the host affects all of them.
    for (let run = 0; run < RUNS; run++) {
      empty.push(processorMs(["-e", "0"]));
      Object.entries(commands).forEach(([command, more], at) => {
        taken[at].push(processorMs([...client, ...command.split(" "), ...more]));
      });
      await daemon.deleteSandboxes();
    }
    return Object.keys(commands).map((command, at) => {
      const ratio = median(taken[at]) / median(empty);
      return printRow({
        name: `templatecenter ${command}: processor time`,
        ours: `${median(taken[at]).toFixed(0)} ms`,
        reference: `${median(empty).toFixed(0)} ms of node -e 0`,
        ratio: ratio.toFixed(2),
        target: `at most ${MAX_RATIO} times`,
        met: ratio <= MAX_RATIO,
      });
    });
  } finally {
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
