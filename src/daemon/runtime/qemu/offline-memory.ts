/**
 * Boots a guest with a part of its machine offline. `microvm` cannot plug memory in, so the machine
 * has all of it from the start. The kernel's command line hides the upper part, and an ACPI table
 * describes that part as a memory device. Its blocks cost neither time nor memory while they are
 * offline, whereas memory that the kernel has booted with keeps 1.6 % for its page structures.
 */
import { readFile, writeFile } from "node:fs/promises";
import { FILE_TYPE, makeCpio } from "../guest/cpio.ts";
import { MAX_MEMORY_PARAMETER } from "../guest/guest-init.ts";
import type { MachineConfig } from "../vm/hypervisor.ts";
import {
  countBlocks,
  hasOfflineMemory,
  MEMORY_BLOCK_MIB,
  onlineSize,
} from "../vm/guests/machine-size.ts";

const MIB = 1_048_576;
/** `microvm` has devices between 3 and 4 GiB, and the rest of the memory above them. */
const LOW_MEMORY_MIB = 3_072;
const GAP_MIB = 1_024;

const toAddressMib = (offsetMib: number): number =>
  offsetMib < LOW_MEMORY_MIB ? offsetMib : offsetMib + GAP_MIB;

/** The kernel's parameters. None for a guest that uses its whole machine. */
export function offlineParameters(machine: MachineConfig): string[] {
  const { cpus, memoryMib } = onlineSize(machine);
  const processors = cpus < machine.cpus ? [`maxcpus=${cpus}`] : [];
  if (!hasOfflineMemory(machine)) return processors;
  return [
    ...processors,
    // Unlike `mem=`, this lets the kernel add the memory device during its boot.
    `memmap=${toAddressMib(memoryMib - 1) + 1}M`,
    "memhp_default_state=offline",
    // Each block holds its own page structures.
    "memory_hotplug.memmap_on_memory=1",
    // These tables keep the size that they get at the boot; a small guest gets those of 1 GiB.
    ...(memoryMib < 1_024
      ? ["dhash_entries=131072", "ihash_entries=65536", "thash_entries=8192"]
      : []),
    `${MAX_MEMORY_PARAMETER}=${machine.memoryMib}`,
  ];
}

const bytes = (...parts: readonly (number | string | Buffer)[]): Buffer =>
  Buffer.concat(
    parts.map((part) => (typeof part === "number" ? Buffer.of(part) : Buffer.from(part))),
  );

/** Opcodes of AML (ACPI specification 6.5, section 20.2). */
const OP = {
  name: 0x08,
  byte: 0x0a,
  dword: 0x0c,
  string: 0x0d,
  scope: 0x10,
  buffer: 0x11,
} as const;
const DEVICE_OP = Buffer.of(0x5b, 0x82);
const END_TAG = Buffer.of(0x79, 0);
const TABLE_HEADER_BYTES = 36;
/** Present, enabled, shown and working. */
const DEVICE_STATUS = 0x0f;

/** Puts a PkgLength of three bytes, which counts itself, before the content. */
function sized(content: Buffer): Buffer {
  const length = content.length + 3;
  return bytes(0x80 | (length & 0x0f), (length >> 4) & 0xff, length >> 12, content);
}

/** A QWord address space descriptor for cacheable, writable memory (section 6.4.3.5.1). */
function describeBlock(block: number): Buffer {
  const descriptor = bytes(0x8a, 43, 0, 0, 0x0c, 0x03, Buffer.alloc(40));
  const start = BigInt(toAddressMib(block * MEMORY_BLOCK_MIB) * MIB);
  const length = BigInt(MEMORY_BLOCK_MIB * MIB);
  descriptor.writeBigUInt64LE(start, 14);
  descriptor.writeBigUInt64LE(start + length - 1n, 22);
  descriptor.writeBigUInt64LE(length, 38);
  return descriptor;
}

/** Makes an SSDT with one memory device for the offline blocks. */
export function makeMemoryTable(machine: MachineConfig): Buffer {
  const first = countBlocks(onlineSize(machine).memoryMib);
  const blocks: Buffer[] = [];
  // Descending, because Linux joins a range to the one before it, and keeps page structures only in
  // ranges of one block.
  for (let block = countBlocks(machine.memoryMib) - 1; block >= first; block--) {
    blocks.push(describeBlock(block));
  }
  const resources = bytes(...blocks, END_TAG);
  const length = Buffer.alloc(4);
  length.writeUInt32LE(resources.length);
  const device = bytes(
    "MEM0",
    ...[OP.name, "_HID", OP.string, "PNP0C80", 0],
    ...[OP.name, "_STA", OP.byte, DEVICE_STATUS],
    ...[OP.name, "_CRS", OP.buffer, sized(bytes(OP.dword, length, resources))],
  );
  const scope = bytes(OP.scope, sized(bytes("\\_SB_", DEVICE_OP, sized(device))));
  const table = bytes(Buffer.alloc(TABLE_HEADER_BYTES), scope);
  table.write("SSDT");
  table.writeUInt32LE(table.length, 4);
  table.writeUInt8(2, 8);
  table.write("TPLCTROFFLINE ", 10);
  table.writeUInt8(-table.reduce((sum, byte) => sum + byte, 0) & 0xff, 9);
  return table;
}

/**
 * Writes the guest's initial root behind an archive with the table, from which the kernel takes it
 * (Linux admin-guide/acpi/initrd_table_override.rst).
 */
export async function writeInitrd(machine: MachineConfig, initramfs: string, to: string) {
  const folders = ["kernel", "kernel/firmware", "kernel/firmware/acpi"];
  const archive = makeCpio([
    ...folders.map((path) => ({ path, mode: FILE_TYPE.folder | 0o755 })),
    {
      path: "kernel/firmware/acpi/memory.aml",
      mode: FILE_TYPE.file | 0o644,
      content: makeMemoryTable(machine),
    },
  ]);
  await writeFile(to, [archive, await readFile(initramfs)], { mode: 0o640 });
}
