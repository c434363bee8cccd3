/** A kill and a full disk at each step of some work on the disks of a real guest with a volume. */
import { mkdirSync, readdirSync } from "node:fs";
import { dirname, join } from "node:path";
import { beforeAll, beforeEach, describe, expect, test } from "vitest";
import { isOverlay, readDisk, type DiskLocation } from "../../../src/runtime/disk/disk-folder.ts";
import { toSealedPart } from "../../../src/runtime/disk/layered-disks.ts";
import { measureUse } from "../../../src/runtime/disk/layer-use.ts";
import { planMerge } from "../../../src/runtime/disk/merge-plan.ts";
import { volumeDisk } from "../../../src/runtime/disk/volume-images.ts";
import { vmDisk } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { diskIo } from "../../support/disks.ts";
import { failAtStep, interceptSteps, type Fault } from "../../support/step-faults.ts";
import { shareGuests, shell } from "./guests.ts";
import { scaled } from "../../support/time-scale.ts";

interface Work {
  readonly run: () => Promise<unknown>;
  readonly prepare?: () => Promise<void>;
}
type WorkName = "a pause" | "a snapshot of a volume" | "a volume's merge" | "a root disk's merge";

/** Declares the tests, with their hooks, in the calling test file. */
export function describeStepFaults(...names: WorkName[]): void {
  // Before the driver starts its workers.
  beforeAll(interceptSteps);

  const on = shareGuests();
  const [sandboxId, { guest }] = ["box", on];
  const path = join(on.dataDir, "volumes/data.ext4");
  const volumes = [{ name: "data", path, mountPath: "/data", readOnly: false }];
  let lines = "";

  beforeEach(async () => {
    mkdirSync(dirname(path), { recursive: true });
    await on.images.make(path, 16 * 1_048_576);
    await on.driver.restore({
      sandboxId,
      snapshot: on.template,
      guest,
      dir: on.sandboxDir(sandboxId),
      volumes,
    });
    lines = "";
    await shell(on.driver, sandboxId, "touch /log /data/log");
  });

  /** Compares what both disks have with all that was written, and writes more. */
  async function checkAndWrite(label: string): Promise<void> {
    const script = `echo 1 > /proc/sys/vm/drop_caches; cat /log /data/log; for f in /log /data/log; do echo ${lines.length} >> $f; done; sync`;
    expect(await shell(on.driver, sandboxId, script), label).toBe(lines + lines);
    lines += `${lines.length}\n`;
  }

  const capture = () => on.driver.volumes!.capture(sandboxId, { name: "data", to: `${path}.copy` });
  const checkpoint = async () => (await on.driver.moves!.checkpoint(sandboxId, {})).release();

  /** Saves until the disk has layers to merge. */
  const pileUp = (disk: DiskLocation, save: () => Promise<void>) => async () => {
    const measure = () =>
      measureUse({ ...diskIo, content: on.content }, toSealedPart(readDisk(disk)));
    while (planMerge(await measure()) === undefined) {
      await checkAndWrite("before the merge");
      await save();
    }
  };

  const root = vmDisk(on.sandboxDir(sandboxId));
  const WORK: Record<WorkName, Work> = {
    "a pause": { run: () => on.driver.pause({ sandboxId }) },
    "a snapshot of a volume": { run: capture },
    "a volume's merge": { run: () => on.compact(path), prepare: pileUp(volumeDisk(path), capture) },
    "a root disk's merge": { run: () => on.compact(sandboxId), prepare: pileUp(root, checkpoint) },
  };

  describe.each<Fault>(["kill", "full disk"])("a %s at each step", (fault) => {
    test.each(names)(
      "of %s loses nothing, and leaves nothing",
      { timeout: scaled(900_000) },
      async (name) => {
        const { run, prepare } = WORK[name];
        let step = 0;
        for (let hasFailed = true; hasFailed; step++) {
          await checkAndWrite(`before step ${step}`);
          await prepare?.();
          hasFailed = await failAtStep(fault, step, run);
          if (fault === "kill") {
            await on.driver.close({ keepSandboxes: true });
            await on.openAgain();
            await on.driver.reap(new Set([sandboxId]));
          }
          if ((await on.driver.list()).length === 0) await on.driver.resume({ sandboxId, guest });
          await checkAndWrite(`after step ${step}`);
          for (const key of [sandboxId, path]) await on.compact(key);
          for (const disk of [root, volumeDisk(path)]) {
            const { files } = readDisk(disk);
            const found = readdirSync(disk.dir, { recursive: true, encoding: "utf8" }).filter(
              (file) => !/\.json$|^overlays$/.test(file),
            );
            expect(found.sort(), `step ${step}`).toEqual(files.map((file) => file.name).sort());
            expect(files.filter(isOverlay), `step ${step}`).toHaveLength(1);
          }
        }
        expect(step).toBeGreaterThan(10);
        for (const file of on.content.list())
          expect((await diskIo.readManifest(file.path)).digest).toBe(file.digest);
      },
    );
  });
}
