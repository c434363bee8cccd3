/** The machine of arm64 guests. QEMU starts the kernel without firmware. */
import { hash } from "node:crypto";
import { readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { BOOT_FILES, type MachineType } from "./machine-type.ts";
import { VIRT_MEMORY_ADDRESS, makeVirtFirmware } from "./virt-firmware.ts";

const CPU_FIELDS = /^(CPU (implementer|variant|part|revision)|Features)\s*:.*/gm;
/** These describe the host's kernel, and not its processor. */
const KERNEL_FEATURES = ["evtstrm", "cpuid"];

export const VIRT: MachineType = {
  architecture: "arm64",
  // Version 2 of the interrupt controller serves only 8 processors. Only PCI devices need an ITS.
  properties: "gic-version=3,its=off,acpi=off",
  // QEMU has no options that remove the flash, the PCI host bridge or the GPIO controller.
  withoutUnusedDevices: [],
  console: "ttyAMA0",
  memoryAddress: VIRT_MEMORY_ADDRESS,
  needsTscKhz: false,
  kernelParameters: () => [
    // Each would take 64 MiB, for devices that this machine lacks.
    ...["cma=0", "swiotlb=noforce"],
    // Otherwise each page needs an entry in the kernel's tables, also while it is offline. The
    // value has the second name since Linux 6.18.
    ...["rodata=on", "rodata=noalias"],
  ],
  // The emulated `max` signs each return address, which makes it several times slower. Performance
  // counters differ between hosts.
  toCpuOption: (cpu, accelerator) =>
    `${accelerator === "tcg" && cpu === "max" ? "neoverse-n1" : cpu},pmu=off`,
  // QEMU fills the places from the last one, and the guest would take a volume for its first disk.
  placeDevice: (device, index) => `${device},bus=virtio-mmio-bus.${index}`,
  identifyCpu(cpuinfo) {
    const fields = [...new Set(cpuinfo.match(CPU_FIELDS))].sort();
    const part = /^CPU part\s*: (\w+)/m.exec(cpuinfo)?.[1] ?? "unknown";
    const read = (name: string) =>
      fields.flatMap((line) => (line.startsWith(name) ? (line.split(":")[1]?.trim() ?? []) : []));
    const features = new Set(read("Features").flatMap((line) => line.split(/\s+/)));
    return {
      identity: `Arm part ${part} ${hash("sha256", fields.join()).slice(0, 16)}`,
      revision: ["implementer", "part", "variant", "revision"]
        .map((name) => read(`CPU ${name}`).join("+"))
        .join("/"),
      features: [...features].filter((name) => !KERNEL_FEATURES.includes(name)),
    };
  },
  async prepareOfflineMemory(machine, initramfs, dir) {
    const { address, content, deviceTree } = makeVirtFirmware(machine, await readFile(initramfs));
    await writeFile(join(dir, BOOT_FILES.initrd), content, { mode: 0o600 });
    await writeFile(join(dir, BOOT_FILES.deviceTree), deviceTree, { mode: 0o600 });
    return {
      // With `-initrd`, QEMU would put the file into the offline memory of a small guest.
      options: [
        "-dtb",
        BOOT_FILES.deviceTree,
        "-device",
        `loader,file=${BOOT_FILES.initrd},addr=${address},force-raw=on`,
      ],
      paths: Object.values(BOOT_FILES),
      parameters: ["acpi=force", "efi=noruntime"],
    };
  },
};
