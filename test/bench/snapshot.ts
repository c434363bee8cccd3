/**
 * Measures snapshots of running sandboxes on the filesystem of the given folder: pauses, the time
 * from a rollback to the first HTTP response, and what many cycles of both leave behind. The last
 * line of output is JSON.
 */
import { mkdirSync, mkdtempSync, readdirSync, rmSync } from "node:fs";
import { basename, join } from "node:path";
import { findVms } from "../../src/runtime/qemu/process/vm-process.ts";
import type { DriverSandbox, RuntimeDriver } from "../../src/domain/index.ts";
import {
  fetchGuest,
  guestAssets,
  makeGuestRootfs,
  openDriver,
  webGuest,
} from "../support/guest.ts";

const [base = "", cycles = "50"] = process.argv.slice(2);
const guest = webGuest({ memoryMib: 256 });

await guestAssets();
const work = mkdtempSync(join(base, "tc-bench-"));
const dataDir = join(work, "data");
mkdirSync(dataDir);
const rootfsPath = makeGuestRootfs(work);
const { driver, content } = await openDriver(dataDir);
const templateDir = (id: string) => join(dataDir, "templates", id);

/** Leaves out the layers of the sandbox's disk: each save adds one, and only a daemon merges them. */
function countFiles(): number {
  const layers = readdirSync(join(dataDir, "sandboxes/bench/disk"))
    .filter((name) => name.endsWith(".layer"))
    .map((name) => basename(name, ".layer"));
  return readdirSync(dataDir, { recursive: true, encoding: "utf8" }).filter(
    (path) => !layers.includes(basename(path, ".layer")),
  ).length;
}

/** Counts the driver's processes, files and open descriptors, and the memory of its guests. */
async function inventory(of: RuntimeDriver) {
  // Without a daemon, nothing else removes the files of deleted snapshots from the content store.
  await content.collect();
  const { memoryBytes } = await of.usage();
  return {
    processes: (await findVms([dataDir])).length,
    files: countFiles(),
    descriptors: readdirSync("/proc/self/fd").length,
    memoryMib: Math.round(memoryBytes / 2 ** 20),
  };
}

async function cycle(sandbox: DriverSandbox, number: number) {
  const { sandboxId } = sandbox;
  // Gives memory and disk a content that only this cycle has.
  await fetchGuest(sandbox, `/cgi-bin/state?cycle-${number}`);
  const snapshotId = `snap-${number}`;
  const snapshot = await driver.snapshotSandbox({
    sandboxId,
    snapshotId,
    dir: templateDir(snapshotId),
  });
  await fetchGuest(sandbox, "/cgi-bin/state?later");
  const began = performance.now();
  const back = await driver.rollback({ sandboxId, snapshot, guest });
  const note = await fetchGuest(back, "/note");
  const answeredMs = performance.now() - began;
  if (note.trim() !== `cycle-${number}`) throw new Error(`rolled back to ${note}`);
  return { snapshot, answeredMs };
}

try {
  const template = await driver.makeSnapshot({
    templateId: "bench",
    rootfsPath,
    guest,
    dir: templateDir("bench"),
  });
  const dir = join(dataDir, "sandboxes", "bench");
  const sandbox = await driver.restore({ sandboxId: "bench", snapshot: template, guest, dir });
  const pauses: number[] = [];
  const responses: number[] = [];
  let previous = template;
  let before: Awaited<ReturnType<typeof inventory>> | undefined;
  for (let number = 1; number <= Number(cycles); number++) {
    const { snapshot, answeredMs } = await cycle(sandbox, number);
    pauses.push(snapshot.timings["pause_ms"] ?? Number.NaN);
    responses.push(answeredMs);
    // The sandbox runs on the new snapshot now, so the previous one is free.
    if (previous !== template) await driver.removeSnapshot(previous);
    previous = snapshot;
    before ??= await inventory(driver);
  }
  console.log(
    JSON.stringify({ pauses, answers: responses, before, after: await inventory(driver) }),
  );
} finally {
  await driver.close({ keepSandboxes: false });
  rmSync(work, { recursive: true });
}
