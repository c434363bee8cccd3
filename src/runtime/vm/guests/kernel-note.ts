/** Finds the note in which a guest's kernel describes its memory (see memory/free-pages.ts). */
import type { AgentConnection } from "../../agent/agent-connection.ts";
import { readKernelFile } from "../../agent/kernel-files.ts";
import type { Vm } from "../hypervisor.ts";

/** The note stays where it is. Undefined stands for a kernel without a note. */
const addresses = new WeakMap<Vm, number | undefined>();

/**
 * Returns the note's physical address, if it is known or the guest responds.
 * @param connection undefined if the guest cannot be asked now
 */
export async function findKernelNote(vm: Vm, connection: AgentConnection | undefined) {
  if (connection === undefined || addresses.has(vm)) return addresses.get(vm);
  const text = await readKernelFile(connection, "/sys/kernel/vmcoreinfo");
  if (text === undefined) return undefined;
  const digits = /^0x([\da-f]{1,16}) /.exec(text)?.[1];
  addresses.set(vm, digits === undefined ? undefined : parseInt(digits, 16));
  return addresses.get(vm);
}
