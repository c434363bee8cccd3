/** What differs between the virtual machines of the architectures. */
import type { MachineConfig } from "../../vm/hypervisor.ts";

export type Accelerator = "kvm" | "tcg";

/** What the kernel of a guest gets at its boot. */
export interface BootFiles {
  /** QEMU's options that load the files. */
  readonly options: readonly string[];
  readonly paths: readonly string[];
  /** For the kernel's command line. */
  readonly parameters: readonly string[];
}

export interface WholeCpu {
  /** The guest's `cpu_identity`. It is equal on hosts with the same processor. */
  readonly identity: string;
  /** Maker, part and revision, which KVM gives to a guest unchanged. */
  readonly revision: string;
  readonly features: string[];
}

export interface MachineType {
  readonly architecture: string;
  /** Follow the type's name in `-M`. */
  readonly properties: string;
  /** QEMU's options that remove the built-in devices which no guest uses. */
  readonly withoutUnusedDevices: readonly string[];
  /** The kernel's name for the serial port. */
  readonly console: string;
  /** The guest's address of its first byte of memory. */
  readonly memoryAddress: number;
  /** Emulated guests must be told the frequency of their time stamp counter. */
  readonly needsTscKhz: boolean;
  kernelParameters(accelerator: Accelerator): readonly string[];
  /** Completes the value of `-cpu`. */
  toCpuOption(cpu: string, accelerator: Accelerator): string;
  /** Completes `-device` for the virtio device with this index. */
  placeDevice(device: string, index: number): string;
  /** Present if guests get the processor as a whole, and not by a list of features. */
  identifyCpu?(cpuinfo: string): WholeCpu;
  /** Writes into `dir` what a guest needs to boot with a part of its memory offline. */
  prepareOfflineMemory(machine: MachineConfig, initramfs: string, dir: string): Promise<BootFiles>;
}

/** Files in the folder of a VM that boots. */
export const BOOT_FILES = { initrd: "initrd", deviceTree: "device-tree" } as const;

export const toBootFiles = (initrd: string, parameters: readonly string[] = []): BootFiles => ({
  options: ["-initrd", initrd],
  paths: [initrd],
  parameters,
});
