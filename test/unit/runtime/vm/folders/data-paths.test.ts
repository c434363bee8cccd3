import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, it, onTestFinished } from "vitest";
import { assertSizes, rootfsFrom } from "../../../../../src/runtime/vm/folders/data-paths.ts";

const ROOTFS = `artifacts/sha256/${"a1".repeat(32)}/rootfs.ext4`;

it("finds a root filesystem in the present data folder when its record names an old one", () => {
  const recorded = `/var/lib/templatecenter/${ROOTFS}`;
  for (const dir of ["/mnt/big/tc/templates/snap-1", "/mnt/big/tc/sandboxes/sb-1"]) {
    expect(rootfsFrom(dir, recorded)).toBe(`/mnt/big/tc/${ROOTFS}`);
  }
});

it("finds the placeholder of a base snapshot in the present data folder", () => {
  expect(rootfsFrom("/new/sandboxes/.bases/cpus4", "/old/sandboxes/.bases/placeholder")).toBe(
    "/new/sandboxes/.bases/placeholder",
  );
});

it("leaves a path unchanged that does not belong to an artifact", () => {
  for (const recorded of ["/srv/rootfs.ext4", `/x/${ROOTFS}.new`, ""]) {
    expect(rootfsFrom("/mnt/big/tc/templates/snap-1", recorded)).toBe(recorded);
  }
});

it("names a file whose size or presence has changed", async () => {
  const dir = await mkdtemp(join(tmpdir(), "templatecenter-paths-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  const path = join(dir, "memory");
  await writeFile(path, "12345");
  const whole = { path, bytes: 5 };
  await assertSizes([whole]);
  await expect(assertSizes([whole, { path, bytes: 6 }])).rejects.toThrow(
    "the file memory has 5 bytes, expected 6",
  );
  const gone = { path: join(dir, "templates/one/state"), bytes: 1 };
  await expect(assertSizes([gone, whole])).rejects.toThrow(
    "the file templates/one/state is missing",
  );
});
