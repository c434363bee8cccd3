/** Damages each file of a sandbox or snapshot in turn, in each way, and opens the driver again. */
import fs from "node:fs";
import { basename, dirname, join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { isAppError, type AppError } from "../../../src/domain/index.ts";
import { copySparse } from "../../../src/system/files/file-copy.ts";
import type { Subject } from "./suite.ts";

/** The rest of a larger file becomes a hole. */
const MAX_GARBAGE_BYTES = 16 * 1_048_576;

/** Each puts something in the place of a file that was moved away, since others may link it. */
const DAMAGES = {
  missing: () => undefined,
  empty: (path) => fs.writeFileSync(path, ""),
  "cut short": async (path, intact) => {
    await copySparse(intact, path);
    fs.truncateSync(path, Math.floor(fs.statSync(intact).size / 4));
  },
  garbage: (path, intact) => {
    const { size } = fs.statSync(intact);
    fs.writeFileSync(path, Buffer.alloc(Math.min(size, MAX_GARBAGE_BYTES), "garbage"));
    fs.truncateSync(path, size);
  },
  // Root can read a file of any mode, but no link to itself.
  unreadable: (path) => fs.symlinkSync(basename(path), path),
} satisfies Record<string, (path: string, intact: string) => unknown>;

/** For each kind of folder that the driver has: the files without which its operation must fail. */
type NeededFiles = Partial<Record<"running" | "paused" | "stopped" | "snapshot", RegExp>>;

const listFiles = (dir: string): string[] =>
  fs.readdirSync(dir, { withFileTypes: true }).flatMap((entry) => {
    if (!entry.isDirectory()) return entry.isFile() ? entry.name : [];
    return listFiles(join(dir, entry.name)).map((name) => join(entry.name, name));
  });

function listOpenFiles(pid: number | undefined): string[] {
  if (pid === undefined) return [];
  return fs.readdirSync(`/proc/${pid}/fd`).flatMap((fd) => {
    try {
      return fs.readlinkSync(`/proc/${pid}/fd/${fd}`);
    } catch {
      // The process has closed the file meanwhile.
      return [];
    }
  });
}

interface Owner {
  readonly dir: string;
  readonly needed: RegExp;
  readonly use: () => Promise<unknown>;
  /** The list that must have the damaged sandbox. */
  readonly listedIn?: "list" | "paused" | "ended";
}

export function describeDamage(on: Subject, { running, paused, stopped, snapshot }: NeededFiles) {
  const sandboxId = "damaged";
  const dir = on.sandboxDir(sandboxId);
  const start = (id: string, from = on.template) => {
    onTestFinished(() => on.driver.remove(id));
    return on.driver.restore({
      sandboxId: id,
      snapshot: from,
      guest: on.guest,
      dir: on.sandboxDir(id),
    });
  };
  const take = async (id: string) => {
    const snapshotId = `snap-${id}`;
    const taken = await on.driver.snapshotSandbox({
      sandboxId: id,
      snapshotId,
      dir: on.templateDir(snapshotId),
    });
    onTestFinished(() => on.driver.removeSnapshot(taken));
    return taken;
  };
  const resume = () => on.driver.resume({ sandboxId, guest: on.guest });

  async function damageEach({ dir, needed, use, listedIn }: Owner): Promise<void> {
    const neighbour = await start("neighbour");
    const aside = join(dirname(dirname(dir)), "aside");
    // An exec driver's executable alone knows what the files of its instance mean.
    const names = listFiles(dir).filter((name) => !name.startsWith("instance/"));
    expect(names.filter((name) => needed.test(name))).not.toEqual([]);
    for (const name of names) {
      for (const [kind, damage] of Object.entries(DAMAGES)) {
        const [path, label] = [join(dir, name), `${name}: ${kind}`];
        await on.driver.close({ keepSandboxes: true });
        fs.renameSync(path, aside);
        await damage(path, aside);
        await on.openAgain();
        expect(await on.driver.reap(), label).toEqual([]);
        const ids = async (list: NonNullable<Owner["listedIn"]>) =>
          (await on.driver[list]()).map((one) => one.sandboxId);
        expect(await ids("list"), label).toContain(neighbour.sandboxId);
        if (listedIn !== undefined) expect(await ids(listedIn), label).toContain(sandboxId);
        if (needed.test(name)) {
          const error = await use().catch((thrown: unknown) => thrown);
          expect.soft(isAppError(error) && error.code !== "internal", label).toBe(true);
          expect.soft((error as AppError).message, label).toContain(basename(name));
        }
        if (listedIn === "list" && fs.existsSync(path)) {
          const { pid } = (await on.driver.list()).find((one) => one.sandboxId === sandboxId) ?? {};
          // A guest that continues with the replacement would lose its writes.
          expect(listOpenFiles(pid), label).not.toContain(fs.realpathSync(path));
        }
        fs.renameSync(aside, path);
        expect(listFiles(dir), label).toEqual(expect.arrayContaining(names));
      }
    }
    // Without another restart, and whatever has happened to the files that are not needed.
    for (const name of names.filter((one) => !needed.test(one))) {
      fs.rmSync(join(dir, name));
      fs.writeFileSync(join(dir, name), "garbage");
    }
    await use();
  }

  const title = (owner: string) => `names a damaged file of ${owner}, and keeps the other files`;
  if (running) {
    test(title("a running sandbox"), async () => {
      await start(sandboxId);
      await damageEach({ dir, needed: running, use: () => take(sandboxId), listedIn: "list" });
    });
  }
  if (paused) {
    test(title("a paused sandbox"), async () => {
      await start(sandboxId);
      await on.driver.pause({ sandboxId });
      await damageEach({ dir, needed: paused, use: resume, listedIn: "paused" });
    });
  }
  if (stopped) {
    test(title("a stopped sandbox"), async () => {
      process.kill((await start(sandboxId)).pid!, "SIGKILL");
      await expect.poll(() => on.driver.ended()).toHaveLength(1);
      const use = () => on.driver.restart!({ sandboxId, guest: on.guest });
      await damageEach({ dir, needed: stopped, use, listedIn: "ended" });
    });
  }
  if (snapshot) {
    test(title("a snapshot"), async () => {
      await start("source");
      const taken = await take("source");
      await on.driver.remove("source");
      await damageEach({ dir: taken.dir, needed: snapshot, use: () => start(sandboxId, taken) });
    });
  }

  test("deletes a sandbox whose records are garbage", async () => {
    await start(sandboxId);
    for (const name of listFiles(dir).filter((one) => /^(\w+\.json|driver)$/.test(one))) {
      fs.writeFileSync(join(dir, name), "garbage");
    }
    await on.driver.close({ keepSandboxes: true });
    await on.openAgain();
    await on.driver.remove(sandboxId);
    expect(fs.existsSync(dir)).toBe(false);
  });
}
