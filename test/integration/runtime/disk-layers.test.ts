/** Real guests on sealed layers: what a save shares, merges below a guest, and damage. */
import {
  readFileSync,
  readdirSync,
  readlinkSync,
  rmSync,
  statSync,
  truncateSync,
  writeFileSync,
} from "node:fs";
import { open } from "node:fs/promises";
import { basename, join } from "node:path";
import { expect, test, vi } from "vitest";
import { measureFiles } from "../../../src/runtime/disk/disk-folder.ts";
import { readSalt } from "../../../src/runtime/disk/layer-file.ts";
import { snapshotDisk } from "../../../src/runtime/vm/folders/vm-folder.ts";
import { createDisks, damageText, listDiskFiles } from "../../support/disks.ts";
import { shareGuests, shell } from "./guests.ts";
import { scaled } from "../../support/time-scale.ts";

const MIB = 1_048_576;
const on = shareGuests();
const { guest } = on;
const sh = (id: string, line: string) => shell(on.driver, id, line);
const uncached = (id: string, line: string) =>
  sh(id, `sync; echo 3 > /proc/sys/vm/drop_caches; ${line}`);
const files = (id: string) => listDiskFiles(on.sandboxDir(id));

test("a snapshot, a fork and a pause keep the file that the guest has written, until it is discarded", async () => {
  await on.restore("one");
  await sh(
    "one",
    "yes | head -c 65536 > /y; for n in $(seq 200); do echo /y; done | xargs cat > /large; sync",
  );
  const { ino } = statSync(files("one")[0]!.path);
  const snapshot = await on.take("one", "first");
  await on.driver.fork({
    sandboxId: "one",
    copies: [{ sandboxId: "fork", dir: on.sandboxDir("fork") }],
    guest,
  });
  await on.driver.pause({ sandboxId: "one" });
  for (const disk of [listDiskFiles(snapshot.dir), files("fork"), files("one")]) {
    expect(measureFiles(disk.filter(({ path }) => statSync(path).ino !== ino))).toBeLessThan(
      4 * MIB,
    );
  }
  expect(await uncached("fork", "tail -n 1 /large")).toBe("y\n");
  await on.driver.remove("fork");
  await on.driver.removeSnapshot(snapshot);

  const { pid } = await on.driver.resume({ sandboxId: "one", guest });
  await sh("one", "echo kept > /note; rm /large; sync");
  await vi.waitFor(async () => {
    await sh("one", "date > /time; sync");
    await on.compact("one");
    expect(measureFiles(files("one"))).toBeLessThan(5 * MIB);
  }, scaled(60_000));
  await on.content.collect();
  expect(
    measureFiles(on.content.list().filter(({ path }) => statSync(path).ino === ino)),
  ).toBeLessThan(MIB * 2);
  const opened = readdirSync(`/proc/${pid}/fd`).map((fd) => readlinkSync(`/proc/${pid}/fd/${fd}`));
  expect(opened.filter((path) => path.includes("/disk/")).sort()).toEqual(
    files("one")
      .map(({ path }) => path)
      .sort(),
  );
  expect(await uncached("one", "cat /note")).toBe("kept\n");
});

test("a guest gets an error for a changed layer, and a layer that is cut short is not resumed", async () => {
  await on.restore("two");
  await sh("two", "yes MARKER | head -c 300000 > /marked; sync");
  await on.take("two", "second");
  const intact = readFileSync(files("two")[1]!.path);
  await damageText(files("two"), "MARKER\n");
  const read = () => sh("two", "dd if=/marked iflag=direct bs=64k | grep -c '#'");
  expect(await read()).toMatch(/Input\/output error\n(.*\n)*0\n$/);
  await expect.poll(() => on.driver.layers?.findWarning("two")).toContain("may be damaged");

  await on.driver.pause({ sandboxId: "two" });
  const path = await damageText(files("two"), "#ARKER");
  truncateSync(path, intact.length - 65_536);
  await expect(on.driver.resume({ sandboxId: "two", guest })).rejects.toThrow(
    `${basename(path)} is cut short`,
  );
  writeFileSync(path, intact);
  await on.driver.resume({ sandboxId: "two", guest });
  expect(await read()).toMatch(/records out\n(.*\n)*0\n$/);
});

test("a guest reads on, and resumes, after a daemon has died within a trim", async () => {
  await on.restore("three");
  await sh("three", "yes KEPT | head -c 300000 > /kept; sync");
  await on.driver.removeSnapshot(await on.take("three", "third"));
  await sh("three", "date > /time; sync");
  await on.driver.removeSnapshot(await on.take("three", "fourth"));
  const interruptTrim = async (dir: string) => {
    const layer = files("three").findLast(({ path }) => readFileSync(path).includes("KEPT\n"))!;
    const file = await open(layer.path);
    const name = `overlays/${await readSalt(file).finally(() => file.close())}`;
    await createDisks().disks.update(snapshotDisk(dir), (disk) => ({
      ...disk,
      files: disk.files.map((one) =>
        one.name === layer.name ? { ...one, kind: "overlay", name } : one,
      ),
    }));
  };
  const read = () => uncached("three", "grep -c KEPT /kept");
  await interruptTrim(on.sandboxDir("three"));
  expect(await read()).toBe("60000\n");
  await on.driver.pause({ sandboxId: "three" });
  await interruptTrim(join(on.sandboxDir("three"), "paused"));
  await on.driver.resume({ sandboxId: "three", guest });
  expect(await read()).toBe("60000\n");
  await on.compact("three");
  expect(files("three").filter(({ kind }) => kind === "overlay")).toHaveLength(1);
  expect(await read()).toBe("60000\n");
});

test("a merge that meets a half deleted sandbox has nothing to do", async () => {
  await on.restore("leaving");
  // A worker reports only a log that has content.
  writeFileSync(join(on.sandboxDir("leaving"), "command-0.log"), "ended\n");
  let result: boolean | undefined;
  await on.driver.remove("leaving", {
    // This is the last step before the folder is removed, file by file.
    async onLog() {
      rmSync(join(on.sandboxDir("leaving"), "disk/index.json"));
      result = await on.compact("leaving");
    },
  });
  expect(result).toBe(false);
});
