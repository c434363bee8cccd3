/** Writes ACPI tables (specification 6.5), by which a guest learns of its offline memory. */
import { MEMORY_BLOCK_MIB, countBlocks, onlineSize } from "../../vm/guests/machine-size.ts";
import type { MachineConfig } from "../../vm/hypervisor.ts";

export const MIB = 1_048_576;

export const joinBytes = (...parts: readonly (number | string | Buffer)[]): Buffer =>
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
  return joinBytes(0x80 | (length & 0x0f), (length >> 4) & 0xff, length >> 12, content);
}

/** Encodes a number in that many bytes, the lowest first. */
export function toLittleEndian(value: number, length: 2 | 4 | 8): Buffer {
  const encoded = Buffer.alloc(8);
  encoded.writeBigUInt64LE(BigInt(value));
  return encoded.subarray(0, length);
}

/** Returns the byte with which the sum of all bytes is zero. */
export const toAcpiChecksum = (content: Buffer): number =>
  -content.reduce((sum, byte) => sum + byte, 0) & 0xff;

export function makeAcpiTable(signature: string, revision: number, body: Buffer): Buffer {
  const table = joinBytes(Buffer.alloc(TABLE_HEADER_BYTES), body);
  table.write(signature);
  table.writeUInt32LE(table.length, 4);
  table.writeUInt8(revision, 8);
  table.write("TPLCTROFFLINE ", 10);
  table.writeUInt8(toAcpiChecksum(table), 9);
  return table;
}

/** @param numbers further objects of the device, each of one byte */
export function describeAcpiDevice(
  name: string,
  id: string,
  numbers: Record<string, number>,
  descriptors: readonly Buffer[] = [],
): Buffer {
  const resources = joinBytes(...descriptors, END_TAG);
  const device = joinBytes(
    name,
    ...[OP.name, "_HID", OP.string, id, 0],
    ...Object.entries(numbers).flatMap(([key, value]) => [OP.name, key, OP.byte, value]),
    ...[
      OP.name,
      "_CRS",
      OP.buffer,
      sized(joinBytes(OP.dword, toLittleEndian(resources.length, 4), resources)),
    ],
  );
  return joinBytes(DEVICE_OP, sized(device));
}

export const makeDeviceTable = (signature: "DSDT" | "SSDT", devices: readonly Buffer[]): Buffer =>
  makeAcpiTable(signature, 2, joinBytes(OP.scope, sized(joinBytes("\\_SB_", ...devices))));

/** A QWord address space descriptor for cacheable, writable memory (section 6.4.3.5.1). */
function describeBlock(start: number): Buffer {
  const length = MEMORY_BLOCK_MIB * MIB;
  const range = [0, start, start + length - 1, 0, length];
  return joinBytes(0x8a, 43, 0, 0, 0x0c, 0x03, ...range.map((value) => toLittleEndian(value, 8)));
}

/** Describes one memory device with all offline blocks. */
export function describeOfflineMemory(
  machine: MachineConfig,
  toAddressMib: (offsetMib: number) => number,
): Buffer {
  const first = countBlocks(onlineSize(machine).memoryMib);
  const blocks: Buffer[] = [];
  // Descending, because Linux joins a range to the one before it, and keeps page structures only in
  // ranges of one block.
  for (let block = countBlocks(machine.memoryMib) - 1; block >= first; block--) {
    blocks.push(describeBlock(toAddressMib(block * MEMORY_BLOCK_MIB) * MIB));
  }

  return describeAcpiDevice("MEM0", "PNP0C80", { _STA: DEVICE_STATUS }, blocks);
}
