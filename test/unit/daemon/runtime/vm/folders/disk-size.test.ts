import { randomBytes } from "node:crypto";
import { link, mkdir, mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test } from "vitest";
import { measureFolder } from "../../../../../../src/daemon/runtime/vm/folders/disk-size.ts";
import { markOwnOrigin } from "../../../../../../src/daemon/runtime/vm/folders/earlier-releases.ts";
import type { VmFormat } from "../../../../../../src/daemon/runtime/vm/hypervisor.ts";

const MIB = 1024 ** 2;
const FORMAT = { diskFile: "disk.qcow2" } as VmFormat;

test("a template's disk is free for its sandboxes, and forks divide their common disk", async () => {
  const root = await mkdtemp(join(tmpdir(), "tc-disk-size-"));
  onTestFinished(() => rm(root, { recursive: true }));
  const [first, second] = [join(root, "first"), join(root, "second")];
  const measureMib = async () => Math.round((await measureFolder(FORMAT, first)).bytes / MIB);
  await Promise.all([mkdir(first), mkdir(second)]);
  await writeFile(join(first, "disk.qcow2"), randomBytes(MIB));
  await writeFile(join(first, "origin-disk.qcow2"), randomBytes(4 * MIB));
  await link(join(first, "origin-disk.qcow2"), join(second, "origin-disk.qcow2"));
  expect(await measureMib()).toBe(1);
  await markOwnOrigin(first);
  expect(await measureMib()).toBe(3);
  await rm(second, { recursive: true });
  expect(await measureMib()).toBe(5);
});
