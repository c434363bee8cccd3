/** The machine of amd64 guests. It has few devices, and firmware that starts in milliseconds. */
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { FILE_TYPE, makeCpio } from "../../guest/cpio.ts";
import { TIMER_PARAMETER } from "../../guest/guest-init.ts";
import { onlineSize } from "../../vm/guests/machine-size.ts";
import type { MachineConfig } from "../../vm/hypervisor.ts";
import { describeOfflineMemory, makeDeviceTable } from "./acpi.ts";
import { BOOT_FILES, type MachineType, toBootFiles } from "./machine-type.ts";

/** `microvm` has devices between 3 and 4 GiB, and the rest of the memory above them. */
const LOW_MEMORY_MIB = 3_072;
const GAP_MIB = 1_024;

const toAddressMib = (offsetMib: number): number =>
  offsetMib < LOW_MEMORY_MIB ? offsetMib : offsetMib + GAP_MIB;

export const makeMemoryTable = (machine: MachineConfig): Buffer =>
  makeDeviceTable("SSDT", [describeOfflineMemory(machine, toAddressMib)]);

/**
 * Writes the guest's initial root behind an archive with the table, from which the kernel takes it
 * (Linux admin-guide/acpi/initrd_table_override.rst).
 */
async function writeInitrd(machine: MachineConfig, initramfs: string, to: string) {
  const folders = ["kernel", "kernel/firmware", "kernel/firmware/acpi"];
  const archive = makeCpio([
    ...folders.map((path) => ({ path, mode: FILE_TYPE.folder | 0o755 })),
    {
      path: "kernel/firmware/acpi/memory.aml",
      mode: FILE_TYPE.file | 0o644,
      content: makeMemoryTable(machine),
    },
  ]);
  await writeFile(to, [archive, await readFile(initramfs)], { mode: 0o600 });
}

const EMULATED_PARAMETERS = [
  // The counter is steady, but on a busy host the kernel would doubt it, and use a clock that loses
  // time and needs a constant tick.
  "tsc=reliable",
  // QEMU runs `rep movsb` one byte at a time, and the kernel would copy and clear memory with it.
  "clearcpuid=erms,fsrm,rep_good",
  // With KVM, the timer counts the processor's cycles and needs no measurement.
  TIMER_PARAMETER,
];

export const MICROVM: MachineType = {
  architecture: "amd64",
  // The kernel's clock needs PIT and PIC, and the kernel would wait for a missing RTC.
  properties: "pit=on,pic=on,rtc=on",
  // kvmvapic lets a guest have QEMU map a ROM over its memory. No firmware here uses SMM.
  withoutUnusedDevices: ["-global", "apic-common.vapic=off", "-M", "smm=off"],
  console: "ttyS0",
  memoryAddress: 0,
  // The kernel has no timer interrupt until it knows that frequency. Measuring it against the PIT
  // fails on a busy host, and the kernel then waits for a tick for ever.
  needsTscKhz: true,
  kernelParameters: (accelerator) => [
    "reboot=t",
    ...(accelerator === "tcg" ? EMULATED_PARAMETERS : []),
  ],
  toCpuOption: (cpu) => cpu,
  placeDevice: (device) => device,
  async prepareOfflineMemory(machine, initramfs, dir) {
    await writeInitrd(machine, initramfs, join(dir, BOOT_FILES.initrd));
    // Unlike `mem=`, this lets the kernel add the memory device during its boot.
    return toBootFiles(BOOT_FILES.initrd, [
      `memmap=${toAddressMib(onlineSize(machine).memoryMib - 1) + 1}M`,
    ]);
  },
};
