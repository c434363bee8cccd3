/** What a node says when its host has no suitable QEMU. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { expect, onTestFinished, test, vi } from "vitest";
import { adviseOnBusybox, adviseOnQemu } from "../../../src/system/package-advice.ts";
import { findQemu } from "../../../src/runtime/qemu/host/host.ts";
import {
  type NodeFact,
  OLD_QEMU,
  driverAttention,
  driverFinding,
} from "../../../src/domain/index.ts";
import { REDUCED_QEMU, WITHOUT_QEMU_PACKAGE } from "../../support/distributions.ts";
import { driverFields } from "../../support/node-capabilities.ts";

test.each([
  ["ID=ubuntu\nID_LIKE=debian", "qemu-system-arm", "busybox-static"],
  ["ID=fedora", "qemu-system-aarch64-core", "busybox"],
  ["ID=manjaro\nID_LIKE=arch", "qemu-system-aarch64", "busybox"],
])("a host with %j is told its own packages", (osRelease, qemu, busybox) => {
  expect(adviseOnQemu(osRelease, "arm64")).toBe(`install ${qemu}`);
  expect(adviseOnBusybox(osRelease)).toBe(`install the package ${busybox}`);
});

test.each(WITHOUT_QEMU_PACKAGE)("a host with %j is told to use the container", (osRelease) => {
  const node = {
    ...driverFields("rootfs"),
    driver_detail: adviseOnQemu(osRelease, "amd64"),
  } as NodeFact;
  const ofNode = [
    node.driver_detail,
    driverFinding(node).fix,
    driverAttention(node, false)[0]?.next,
  ];
  for (const advice of [...ofNode, adviseOnBusybox(osRelease)]) {
    expect(advice).toContain("docs/operate/container.md");
    expect(advice).not.toContain("install");
  }
});

test.each([
  ["amd64", "qemu-system-x86_64", "microvm"],
  ["arm64", "qemu-system-aarch64", "virt-7.2"],
])("an unfit QEMU for %s is named before missing guest files", async (name, program, machine) => {
  const dir = await mkdtemp(join(tmpdir(), "tc-qemu-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  vi.stubEnv("PATH", dir);
  await expect(findQemu(dir, name)).rejects.toThrow(`${program} cannot be run`);
  await writeFile(join(dir, program), REDUCED_QEMU, { mode: 0o755 });
  await expect(findQemu(dir, name)).rejects.toThrow(`9.1.0 lacks the machine type ${machine}`);
});

test("a QEMU that is too old is named with the version that guests need", async () => {
  const dir = await mkdtemp(join(tmpdir(), "tc-qemu-"));
  onTestFinished(() => rm(dir, { recursive: true }));
  vi.stubEnv("PATH", dir);
  const script = REDUCED_QEMU.replace("9.1.0", "6.2.0");
  await writeFile(join(dir, "qemu-system-x86_64"), script, { mode: 0o755 });
  await expect(findQemu(dir, "amd64")).rejects.toMatchObject({
    message: expect.stringContaining("has the version 6.2.0, and guests need 7.2 or newer"),
    meta: { reason: OLD_QEMU },
  });
});
