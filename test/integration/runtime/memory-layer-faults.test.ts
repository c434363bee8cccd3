/** Memory layers over many generations, with a daemon that is killed, and on a full disk. */
import { once } from "node:events";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { afterAll, afterEach, beforeAll, expect, test } from "vitest";
import { MAX_PACKS } from "../../../src/runtime/memory/saved-memory.ts";
import { webGuest } from "../../support/guest.ts";
import { SmallDisk } from "../../support/small-disk.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import { Guests } from "./guests.ts";
import { fillMemory, fork, MIB, pause, resume, shell, sumMemory } from "./saved-guests.ts";

let disk: SmallDisk;
let on: Guests;

beforeAll(async () => {
  disk = await SmallDisk.make(320 * MIB);
  on = new Guests(webGuest(), disk.path);
  await on.start();
});
afterEach(() => on.clear());
afterAll(async () => {
  await on.end();
  await disk.remove();
});

test("a layer does not grow along 40 pauses and 8 forks of forks", async () => {
  let id = "generation-0";
  await on.restore(id);
  const sum = await fillMemory(on, id, 8);
  const sizes = [];
  for (let round = 1; round <= 40; round++) {
    const { bytes, packs } = await pause(on, id);
    expect(packs.length).toBeLessThanOrEqual(MAX_PACKS);
    sizes.push(bytes);
    await on.compact(id);
    await on.content.collect();
    await resume(on, id);
    if (round % 5 !== 0) continue;
    expect(await shell(on, id, `echo ${round}`)).toBe(`${round}\n`);
    const parent = id;
    await fork(on, parent, (id = `generation-${round}`));
    await on.driver.remove(parent);
  }
  expect(await sumMemory(on, id)).toBe(sum);
  expect(Math.max(...sizes)).toBeLessThan(sizes[0]! + 8 * MIB);
});

test("a kill of the daemon within a pause, resume or fork loses no sandbox", async () => {
  await on.restore("survivor");
  const sum = await fillMemory(on, "survivor", 2);
  for (const step of ["pause", "resume", "fork"]) {
    for (const share of [0.2, 0.5, 0.8]) {
      await on.driver.close({ keepSandboxes: true });
      const args = [on.dataDir, "survivor"];
      const child = await startTypeScript("integration/runtime/pause-process.ts", args);
      const exited = once(child, "exit");
      // The first round shows how long the step takes on this machine.
      let [began, ended] = [0, 0];
      for await (const line of createInterface({ input: child.stdout! })) {
        if (line === step && ended > 0) break;
        if (line === step) began = performance.now();
        else if (began > 0) ended ||= performance.now();
      }
      await sleep(share * (ended - began));
      child.kill("SIGKILL");
      expect((await exited)[1]).toBe("SIGKILL");

      await on.openAgain();
      await on.driver.list();
      await on.driver.remove("copy");
      await on.driver.reap();
      await on.content.collect();
      if ((await on.driver.paused()).length > 0) await resume(on, "survivor");
      expect(await sumMemory(on, "survivor"), `${share} of the ${step}`).toBe(sum);
      expect(await on.processes()).toHaveLength(1);
      expect(on.listSandboxFolders()).toEqual(["survivor"]);
    }
  }
});

test("a disk that fills within a pause, resume or snapshot loses no sandbox", async () => {
  await on.restore("full");
  const sum = await fillMemory(on, "full", 2);
  const outcomes = new Set<string>();
  /** Returns whether the work succeeded with that much free space. */
  const attempt = async (name: string, leftBytes: number, work: () => Promise<unknown>) => {
    await disk.fill(leftBytes);
    const outcome = await work().then(
      () => "done",
      () => "failed",
    );
    await disk.free();
    // A guest that has tried to write meanwhile is suspended until the driver finds space again.
    await expect.poll(async () => (await on.driver.list()).filter(({ note }) => note)).toEqual([]);
    outcomes.add(`${name} ${outcome}`);
    return outcome === "done";
  };
  for (const left of [0, 16, 256, 512, 1_024, 2_048, 3_072, 4_096, 32_768].map(
    (kib) => kib * 1_024,
  )) {
    await attempt("snapshot", left, async () =>
      on.driver.removeSnapshot(await on.take("full", "s")),
    );
    if (!(await attempt("pause", left, () => pause(on, "full")))) {
      expect(await sumMemory(on, "full")).toBe(sum);
      await pause(on, "full");
    }
    if (!(await attempt("resume", left, () => resume(on, "full")))) await resume(on, "full");
    expect(await sumMemory(on, "full")).toBe(sum);
  }
  expect(outcomes.size, [...outcomes].join(", ")).toBe(6);
  expect(readdirSync(join(on.dataDir, "templates"))).toEqual(["tpl"]);
});
