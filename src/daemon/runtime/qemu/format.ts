/** QEMU's files in the folders of snapshots and VMs. */
import { open, stat } from "node:fs/promises";
import { join } from "node:path";
import { readingFile } from "../../../domain/index.ts";
import { assertOverlay } from "../disk/qcow2-merge.ts";
import { writeOverlay } from "../disk/qcow2.ts";
import { LEGACY_CPU } from "../vm/folders/earlier-releases.ts";
import type { VmFormat } from "../vm/hypervisor.ts";
import { BACKING_FILES, VM_FILES } from "./command.ts";

/** An overlay's header must name a backing file. The real path is in the snapshot's record. */
export const ROOTFS_BACKING = { path: "rootfs", format: "raw" } as const;

export const QEMU_FORMAT: VmFormat = {
  driver: "qemu",
  snapshotFiles: [VM_FILES.memory, VM_FILES.disk, VM_FILES.state],
  diskFile: VM_FILES.disk,
  diskLayers: [
    // Left by a VM that ended during a snapshot.
    { name: VM_FILES.layer, isOptional: true },
    { name: VM_FILES.disk, isOptional: false },
    { name: BACKING_FILES.disk, isOptional: false },
  ],
  logFile: VM_FILES.log,

  createDisk: (path, diskBytes) => writeOverlay(path, diskBytes, ROOTFS_BACKING),

  async assertHeaders(dir, { diskBytes }) {
    const state = readingFile(join(dir, VM_FILES.state), async (path) => {
      const file = await open(path, "r");
      const { buffer } = await file.read(Buffer.alloc(4)).finally(() => file.close());
      if (buffer.toString("latin1") !== "QEVM") throw new Error("it is no state of QEMU");
    });
    await Promise.all([state, assertOverlay(join(dir, VM_FILES.disk), diskBytes)]);
  },

  async verifyImport(dir, { machine, diskBytes }) {
    const memory = await stat(join(dir, VM_FILES.memory));
    if (memory.size !== machine.memoryMib * 1_048_576) {
      throw new Error("the memory file does not have the described size");
    }
    await assertOverlay(join(dir, VM_FILES.disk), diskBytes);
  },

  parseCpu({ extra }) {
    // Both versions begin with the model's name.
    const [name = ""] = (extra["guest_cpu"] ?? extra["cpu_model"] ?? "").split(" ");
    return name === "" ? LEGACY_CPU : name;
  },
};
