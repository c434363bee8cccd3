/** QEMU's files in the folders of snapshots and VMs. */
import { open, stat } from "node:fs/promises";
import { join } from "node:path";
import { readingFile } from "../../domain/index.ts";
import { readSavedMemory } from "../memory/saved-memory.ts";
import { UNRECORDED_CPU } from "../old-guests/index.ts";
import type { VmFormat } from "../vm/hypervisor.ts";
import { VM_FILES } from "./command.ts";

export const QEMU_FORMAT: VmFormat = {
  driver: "qemu",
  stateFiles: [VM_FILES.memory, VM_FILES.state],
  logFile: VM_FILES.log,

  async assertHeaders(dir) {
    await readingFile(join(dir, VM_FILES.state), async (path) => {
      const file = await open(path, "r");
      const { buffer } = await file.read(Buffer.alloc(4)).finally(() => file.close());
      if (buffer.toString("latin1") !== "QEVM") throw new Error("it is no state of QEMU");
    });
  },

  async verifyImport(dir, { machine }) {
    const memory = await stat((await readSavedMemory(dir)).fullPath);
    if (memory.size !== machine.memoryMib * 1_048_576) {
      throw new Error("the memory file does not have the described size");
    }
  },

  parseCpu({ extra }) {
    // Both versions begin with the model's name.
    const [name = ""] = (extra["guest_cpu"] ?? extra["cpu_model"] ?? "").split(" ");
    return name === "" ? UNRECORDED_CPU : name;
  },
};
