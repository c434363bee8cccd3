/** Finds the machine type of an architecture. */
import type { MachineType } from "./machine-type.ts";
import { MICROVM } from "./microvm.ts";
import { VIRT } from "./virt.ts";

export const MACHINE_TYPES = [MICROVM, VIRT];

export function findMachineType(architecture: string): MachineType {
  const type = MACHINE_TYPES.find((machineType) => machineType.architecture === architecture);
  if (type === undefined) throw new Error(`there is no machine for ${architecture}`);
  return type;
}
