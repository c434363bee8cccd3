/**
 * Describes `virt` by ACPI, because Linux on arm64 finds offline memory in no device tree. The
 * kernel reads ACPI only after UEFI, but real firmware would take seconds, and keep data in the
 * offline memory. So this file writes the tables that firmware leaves behind (Linux,
 * arch/arm/uefi.rst).
 */
import { onlineSize } from "../../vm/guests/machine-size.ts";
import type { MachineConfig } from "../../vm/hypervisor.ts";
import {
  MIB,
  describeAcpiDevice,
  describeOfflineMemory,
  joinBytes,
  makeAcpiTable,
  makeDeviceTable,
  toAcpiChecksum,
  toLittleEndian,
} from "./acpi.ts";
import { makeDeviceTree } from "./device-tree.ts";

/** Addresses and interrupts of the machine type, from QEMU's hw/arm/virt.c. */
export const VIRT_MEMORY_ADDRESS = 0x4000_0000;
const GIC = { distributor: 0x800_0000, redistributors: 0x80a_0000, redistributorBytes: 0xf6_0000 };
const SERIAL = { address: 0x900_0000, bytes: 0x1000, interrupt: 33 };
const VIRTIO = { address: 0xa00_0000, bytes: 0x200, interrupt: 48 };
/** The virtio devices besides volumes: root disk, network, randomness, agent and balloon. */
const FIXED_DEVICES = 5;
const TIMER_INTERRUPTS = [29, 30, 27, 26];
const CPUS_PER_CLUSTER = 16;

const TABLES_BYTES = 128 * 1_024;

/** Behind a kernel that fits the guest, and in online memory. The initial root follows. */
const toTablesAddress = (machine: MachineConfig): number =>
  VIRT_MEMORY_ADDRESS + (onlineSize(machine).memoryMib < 256 ? 96 : 224) * MIB;

const EFI = {
  conventional: 7,
  acpiReclaim: 9,
  writeBack: 8,
  descriptorBytes: 40,
  pageBytes: 4_096,
  revision: 0x2_0046,
  secureBootOff: 2,
};
const ACPI_GUID = Buffer.from("71e86888f1e4d311bc220080c73c8881", "hex");

const u32 = (value: number) => toLittleEndian(value, 4);
const u64 = (value: number) => toLittleEndian(value, 8);
const listIndexes = (count: number) => Array.from({ length: count }, (_, index) => index);

/** Makes a structure of zeros, with fields at the offsets that its specification lists. */
function makeStructure(
  length: number,
  fields: Readonly<Record<number, Buffer | number | string>>,
): Buffer {
  const structure = Buffer.alloc(length);
  for (const [offset, value] of Object.entries(fields))
    structure.set(joinBytes(value), Number(offset));
  return structure;
}

/** Descriptors of a fixed memory range, and of a level-triggered interrupt. */
const describeResources = ({ address, bytes, interrupt }: typeof SERIAL, index = 0): Buffer[] => [
  joinBytes(0x86, 9, 0, 1, u32(address + index * bytes), u32(bytes)),
  joinBytes(0x89, 6, 0, 1, 1, u32(interrupt + index)),
];

const makeDsdt = (machine: MachineConfig): Buffer =>
  makeDeviceTable("DSDT", [
    ...listIndexes(machine.cpus).map((index) =>
      describeAcpiDevice(`C${String(index).padStart(3, "0")}`, "ACPI0007", { _UID: index }),
    ),
    describeAcpiDevice("COM0", "ARMH0011", { _UID: 0 }, describeResources(SERIAL)),
    ...listIndexes(FIXED_DEVICES + machine.volumeDrives.length).map((index) =>
      describeAcpiDevice(
        `VI${String(index).padStart(2, "0")}`,
        "LNRO0005",
        { _UID: index, _CCA: 1 },
        describeResources(VIRTIO, index),
      ),
    ),
    describeOfflineMemory(machine, (offsetMib) => VIRT_MEMORY_ADDRESS / MIB + offsetMib),
  ]);

function makeFadt(dsdtAddress: number): Buffer {
  const [hardwareReduced, psciByHypercall] = [1 << 20, 3];
  const fields = { 112: u32(hardwareReduced), 129: psciByHypercall, 140: u64(dsdtAddress) };
  return makeAcpiTable("FACP", 6, makeStructure(276, fields).subarray(36));
}

/** Lists the interrupt controller's distributor, the processors, and the redistributors. */
function makeMadt(cpus: number): Buffer {
  const toAffinity = (index: number) =>
    Math.floor(index / CPUS_PER_CLUSTER) * 256 + (index % CPUS_PER_CLUSTER);
  return makeAcpiTable(
    "APIC",
    4,
    joinBytes(
      u64(0),
      makeStructure(24, { 0: 0x0c, 1: 24, 8: u64(GIC.distributor), 20: 3 }),
      ...listIndexes(cpus).map((index) =>
        makeStructure(80, {
          0: 0x0b,
          1: 80,
          4: index,
          8: index,
          12: 1,
          68: u64(toAffinity(index)),
        }),
      ),
      makeStructure(16, {
        0: 0x0e,
        1: 16,
        4: u64(GIC.redistributors),
        12: u32(GIC.redistributorBytes),
      }),
    ),
  );
}

function makeGtdt(): Buffer {
  const [noAddress, alwaysOn] = [Buffer.alloc(8, 0xff), u32(4)];
  const timers = TIMER_INTERRUPTS.flatMap((interrupt) => [u32(interrupt), alwaysOn]);
  return makeAcpiTable("GTDT", 2, joinBytes(noAddress, u32(0), ...timers, noAddress, u64(0)));
}

function makeRsdp(xsdtAddress: number): Buffer {
  const rsdp = makeStructure(36, {
    0: "RSD PTR ",
    9: "TPLCTR",
    15: 2,
    20: 36,
    24: u64(xsdtAddress),
  });
  rsdp[8] = toAcpiChecksum(rsdp.subarray(0, 20));
  rsdp[32] = toAcpiChecksum(rsdp);
  return rsdp;
}

/** The kernel boots with the memory of this map, which leaves the offline part out. */
function makeMemoryMap(machine: MachineConfig): Buffer {
  const describe = (type: number, start: number, end: number) =>
    [type, start, 0, (end - start) / EFI.pageBytes, EFI.writeBack].map(u64);
  const tablesStart = toTablesAddress(machine);
  const tablesEnd = tablesStart + TABLES_BYTES;
  return joinBytes(
    ...describe(EFI.conventional, VIRT_MEMORY_ADDRESS, tablesStart),
    ...describe(EFI.acpiReclaim, tablesStart, tablesEnd),
    ...describe(
      EFI.conventional,
      tablesEnd,
      VIRT_MEMORY_ADDRESS + onlineSize(machine).memoryMib * MIB,
    ),
  );
}

/** Returns what belongs at `address` in the guest's memory, and the tree that points to it. */
export function makeVirtFirmware(machine: MachineConfig, initramfs: Buffer) {
  const tables = Buffer.alloc(TABLES_BYTES);
  const tablesStart = toTablesAddress(machine);
  let usedBytes = 0;
  const place = (part: Buffer): number => {
    const address = tablesStart + usedBytes;
    tables.set(part, usedBytes);
    usedBytes += Math.ceil(part.length / 16) * 16;
    return address;
  };
  const listed = [makeFadt(place(makeDsdt(machine))), makeMadt(machine.cpus), makeGtdt()].map(
    place,
  );
  const rsdp = place(makeRsdp(place(makeAcpiTable("XSDT", 1, joinBytes(...listed.map(u64))))));
  const vendor = place(Buffer.from("templatecenter\0", "utf16le"));
  const configuration = place(joinBytes(ACPI_GUID, u64(rsdp)));
  const system = {
    0: "IBI SYST",
    8: u32(EFI.revision),
    12: 120,
    24: u64(vendor),
    104: 1,
    112: u64(configuration),
  };
  const memoryMap = makeMemoryMap(machine);
  const deviceTree = makeDeviceTree({
    "linux,uefi-system-table": place(makeStructure(120, system)),
    "linux,uefi-mmap-start": place(memoryMap),
    "linux,uefi-mmap-size": memoryMap.length,
    "linux,uefi-mmap-desc-size": EFI.descriptorBytes,
    "linux,uefi-mmap-desc-ver": 1,
    // The kernels of Debian and Ubuntu demand this one.
    "linux,uefi-secure-boot": EFI.secureBootOff,
    "linux,initrd-start": tablesStart + TABLES_BYTES,
    "linux,initrd-end": tablesStart + TABLES_BYTES + initramfs.length,
  });
  return { address: tablesStart, content: Buffer.concat([tables, initramfs]), deviceTree };
}
