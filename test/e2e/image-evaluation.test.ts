/** An evaluation whose images do not fit on the disk. `EVALUATION=200/30` runs a larger one. */
import { expect, it, onTestFinished } from "vitest";
import { startFakeRegistry } from "../support/fake-registry.ts";
import { SmallDisk } from "../support/small-disk.ts";
import { scaled } from "../support/time-scale.ts";
import { MIB, leaveRoom, nodeOn, pushTask, runTask } from "./setup/task-images.ts";

const [IMAGES = 20, FITTING = 6] = process.env["EVALUATION"]?.split("/").map(Number) ?? [];
const TASK_BYTES = 6 * MIB;

it(
  `runs ${IMAGES} images, four at a time, on a disk that holds ${FITTING}`,
  async () => {
    const [disk, registry] = await Promise.all([SmallDisk.make(600 * MIB), startFakeRegistry()]);
    const node = await nodeOn(disk, "a");
    onTestFinished(async () => {
      await Promise.all([node.remove(), registry.stop()]);
      await disk.remove();
    });
    await node.start();
    // The first run also stores the node's base snapshot.
    const first = pushTask(registry, "task0", TASK_BYTES);
    await runTask(node, first);
    // The images have the space up to the reserve, which is the last tenth of the disk.
    await leaveRoom(disk, (FITTING - 1) * TASK_BYTES - 0.05 * 600 * MIB);

    let next = 1;
    const work = async () => {
      while (next < IMAGES) await runTask(node, pushTask(registry, `task${next++}`, TASK_BYTES));
    };
    await Promise.all([work(), work(), work(), work()]);

    const templates = await node.items(`/v1/templates?limit=${IMAGES}`);
    expect(templates.map(({ status }) => status)).toEqual(Array(IMAGES).fill("READY"));
    await expect
      .poll(async () => (await node.names("artifacts/chunks/held")).length, {
        timeout: scaled(60_000),
      })
      .toBeLessThanOrEqual(FITTING);
    expect(await runTask(node, first)).toContain("again");
  },
  scaled(1_800_000),
);
