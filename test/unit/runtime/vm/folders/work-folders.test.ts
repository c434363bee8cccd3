/** Temporary folders that their work could not remove. */
import { mkdirSync, readdirSync, renameSync } from "node:fs";
import { join } from "node:path";
import { expect, test } from "vitest";
import { WorkFolders } from "../../../../../src/runtime/vm/folders/work-folders.ts";
import { withFolder } from "../../../../support/storage.ts";

test("a folder goes when its last user has ended, unless it is a result", () =>
  withFolder(async (parent) => {
    const folders = new WorkFolders();
    const [shared, result] = [join(parent, ".move-a"), join(parent, "a")];
    for (const dir of [shared, result]) mkdirSync(join(dir, "part"), { recursive: true });
    const [first, second] = [folders.use([shared]), folders.use([shared])];
    folders.use([result], { isKept: true })();
    first();
    first();
    await folders.removeEnded();
    expect(readdirSync(parent).sort()).toEqual([".move-a", "a"]);
    second();
    await folders.removeEnded();
    expect(readdirSync(parent)).toEqual(["a"]);
  }));

test("the folders of a swap stay while the sandbox's own folder is missing", () =>
  withFolder(async (parent) => {
    const folders = new WorkFolders();
    const [own = "", next = "", gone = ""] = ["a", ".next-a", ".gone-a"].map((name) =>
      join(parent, name),
    );
    for (const dir of [next, gone]) mkdirSync(dir);
    folders.use([next, gone], { replaced: own })();
    await folders.removeEnded();
    expect(readdirSync(parent).sort()).toEqual([".gone-a", ".next-a"]);
    renameSync(gone, own);
    await folders.removeEnded();
    expect(readdirSync(parent)).toEqual(["a"]);
  }));

test("new work may use the name of a folder that is being removed", () =>
  withFolder(async (parent) => {
    const folders = new WorkFolders();
    const dir = join(parent, ".move-a");
    mkdirSync(join(dir, "old"), { recursive: true });
    folders.use([dir])();
    const removing = folders.removeEnded();
    folders.use([dir]);
    mkdirSync(join(dir, "new"), { recursive: true });
    await removing;
    expect(readdirSync(parent, { recursive: true })).toEqual([".move-a", ".move-a/new"]);
  }));
