import { expect, test } from "vitest";
import { assertPageSize } from "../../../../src/runtime/qemu/host/host.ts";
import { makeVirtFirmware } from "../../../../src/runtime/qemu/machines/virt-firmware.ts";
import { VIRT } from "../../../../src/runtime/qemu/machines/virt.ts";
import { MAX_GUEST_SIZE, parseArchitecture } from "../../../../src/domain/index.ts";

test.each([16, 64])("a host with pages of %i KiB is refused with the reason", (kib) => {
  expect(() => assertPageSize(`Size: 128 kB\nKernelPageSize:       ${kib} kB\n`)).toThrow(
    `this kernel has ${kib} KiB`,
  );
  expect(() => assertPageSize("KernelPageSize:        4 kB\n")).not.toThrow();
});

test("Arm hosts exchange guests if their processors are equal, however many they have", () => {
  const core = (part: string, number: number) =>
    `processor\t: ${number}\nFeatures\t: fp asimd\nCPU implementer\t: 0x41\nCPU part\t: ${part}\n\n`;
  const identity = VIRT.identifyCpu?.(core("0xd0c", 0));
  expect(VIRT.identifyCpu?.(core("0xd0c", 0) + core("0xd0c", 1))).toEqual(identity);
  expect(VIRT.identifyCpu?.(core("0xd40", 0))?.identity).not.toBe(identity?.identity);
});

test("the tables of the largest arm64 guest fit before its initial root", () => {
  const machine = {
    ...MAX_GUEST_SIZE,
    cpu: "max",
    volumeDrives: [],
    online: { cpus: 2, memoryMib: 256 },
  };
  expect(String(makeVirtFirmware(machine, Buffer.from("root")).content.subarray(-5))).toBe(
    "\0root",
  );
});

test("platforms are read in the spellings of docker and uname", () => {
  const texts = [
    "linux/amd64/v1",
    "X86_64",
    "linux/arm64/v8",
    "aarch64",
    "linux/arm/v7",
    "windows/amd64",
    "constructor",
  ];
  expect(texts.map(parseArchitecture)).toEqual([
    "amd64",
    "amd64",
    "arm64",
    "arm64",
    undefined,
    undefined,
    undefined,
  ]);
});
