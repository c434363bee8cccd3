/** Reads a VM's log, to explain why its QEMU has failed. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { VM_FILES } from "../command.ts";

interface QemuLog {
  /** QEMU's own lines, without warnings about its options. */
  readonly errors: readonly string[];
  /** The spawner's lines about system calls. QEMU may have worked without these calls. */
  readonly refusals: readonly string[];
}

const isRefusal = (line: string): boolean => line.startsWith("seccomp: ");

export async function readQemuLog(dir: string): Promise<QemuLog> {
  const lines = (await readFile(join(dir, VM_FILES.log), "utf8").catch(() => ""))
    .split("\n")
    .filter((line) => line.trim() !== "" && !line.includes("warning: "));
  return {
    errors: lines.filter((line) => !isRefusal(line)),
    // Each resume appends to the same log.
    refusals: [...new Set(lines.filter(isRefusal))],
  };
}
