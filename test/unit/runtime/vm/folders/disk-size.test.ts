import { randomBytes } from "node:crypto";
import { mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { createDiskFolder, listLayers } from "../../../../../src/runtime/disk/disk-folder.ts";
import { measureFolder } from "../../../../../src/runtime/vm/folders/disk-size.ts";
import { vmDisk, markOwnOrigin } from "../../../../../src/runtime/vm/folders/vm-folder.ts";
import { createDisks } from "../../../../support/disks.ts";

const MIB = 1024 ** 2;

test("a template's disk is free for its sandboxes, and forks divide their common disk", async () => {
  const root = await mkdtemp(join(tmpdir(), "tc-disk-size-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const [first, second] = [join(root, "first"), join(root, "second")];
  const { content } = createDisks(root);
  const measureMib = async () => Math.round((await measureFolder(content, first)).bytes / MIB);
  await Promise.all([mkdir(first), mkdir(second)]);
  const files = [1, 4].map(
    (mib) =>
      ({
        name: `${mib}`.repeat(64) + ".layer",
        kind: "layer",
        path: join(second, `${mib}`),
        isInherited: mib === 4,
        bytes: mib * MIB,
      }) as const,
  );
  for (const { path, bytes } of files) await writeFile(path, randomBytes(bytes));
  for (const layer of listLayers(
    await createDiskFolder(vmDisk(first).dir, { sizeBytes: 0, files }),
  ))
    await content.add(layer);
  expect(await measureMib()).toBe(1);
  await markOwnOrigin(first);
  expect(await measureMib()).toBe(3);
  await rm(second, { recursive: true });
  expect(await measureMib()).toBe(5);
});
