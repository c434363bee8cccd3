// Builds a Dockerfile that copies many small files, to show that its cost grows linearly.
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { assembleDemoImage } from "../lib/demo-image.mjs";
import { root, startDaemon } from "./daemon-process.mjs";
import { readChildrenCpuS, readCpuS, readSpawnersCpuS } from "./processor-time.mjs";
import { printRow } from "./table.mjs";

const [FEW, MANY] = [50_000, 200_000];
const FILES_PER_FOLDER = 100;
const MAX_PEAK_MB = 250;
/** Four times the files may take a quarter more than four times as long. */
const MAX_RATIO = 5;

/** Makes the command report its own use when it exits. */
const REPORT = `data:text/javascript,process.on("exit", () => console.log(JSON.stringify(process.resourceUsage())))`;

function writeFiles(dir, from, to) {
  for (let n = from; n < to; n++) {
    const folder = join(dir, "files", `package-${Math.floor(n / FILES_PER_FOLDER)}`, "lib");
    if (n % FILES_PER_FOLDER === 0) mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, `module-${n}.js`), `export const n = ${n};\n`);
  }
}

/** Processor seconds of a process, and of its children that have ended. */
const readSeconds = (pid) => ({
  own: readCpuS(pid),
  children: readChildrenCpuS(pid) + readSpawnersCpuS(pid),
});

async function build(daemon, dir, isWhole) {
  const main = join(root, "dist/daemon/main.js");
  const flags = ["-q", "--idle", "--memory", "512", "--data-dir", daemon.dataDir];
  if (!isWhole) flags.push("--detach");
  const before = readSeconds(daemon.pid);
  const child = spawn(process.execPath, ["--import", REPORT, main, "tpl", "build", dir, ...flags], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  const [out, [code]] = await Promise.all([text(child.stdout), once(child, "close")]);
  if (code !== 0) throw new Error(`the build ended with ${code}`);
  const { maxRSS, userCPUTime, systemCPUTime } = JSON.parse(out.trim().split("\n").at(-1));
  const after = readSeconds(daemon.pid);
  const peak = (maxRSS * 1_024) / 1e6;
  const command = (userCPUTime + systemCPUTime) / 1e6;
  if (isWhole) {
    const guests = after.children - before.children;
    return { peak, seconds: { command, daemon: after.own - before.own, guests } };
  }
  const [job] = (await daemon.call("GET", "/v1/jobs?limit=1")).items;
  // The job may have ended already.
  await daemon.call("POST", `/v1/jobs/${job.job_id}/cancel`).catch(() => undefined);
  return { peak, seconds: { command } };
}

const format = ({ peak, seconds }) =>
  [
    `${peak.toFixed(0)} MB in the command`,
    ...Object.entries(seconds).map(([name, time]) => `${name} ${time.toFixed(1)} s`),
  ].join(", ");

/** @param isWhole false ends each build when the command has sent its files: guests take minutes */
export async function benchCopy(isWhole) {
  const work = mkdtempSync(join(tmpdir(), "templatecenter-bench-"));
  const daemon = await startDaemon();
  try {
    const { reference } = await assembleDemoImage(join(work, "image"));
    const dir = join(work, "context");
    writeFiles(dir, 0, 1);
    writeFileSync(join(dir, "Dockerfile"), `FROM ${reference}\nCOPY files /srv/files\n`);
    // The first build also boots the trial guest and the base.
    if (isWhole) await build(daemon, dir, isWhole);
    writeFiles(dir, 1, FEW);
    const few = await build(daemon, dir, isWhole);
    writeFiles(dir, FEW, MANY);
    const many = await build(daemon, dir, isWhole);
    const ratio = Math.max(
      ...Object.entries(many.seconds).map(([key, time]) => time / few.seconds[key]),
    );
    return [
      printRow({
        name: "COPY of 200,000 files against 50,000: peak memory and processor time",
        ours: format(many),
        reference: format(few),
        ratio: `at most ${ratio.toFixed(1)} times`,
        target: `${MAX_RATIO} times, ${MAX_PEAK_MB} MB`,
        met: ratio <= MAX_RATIO && many.peak <= MAX_PEAK_MB,
      }),
    ];
  } finally {
    await daemon.stop();
    rmSync(work, { recursive: true, force: true });
  }
}
