/** Asks the QEMU of a running sandbox for its devices. */
import { join } from "node:path";
import { VM_FILES } from "../../src/runtime/qemu/command.ts";
import { Qmp } from "../../src/runtime/qemu/qmp.ts";
import { realClock } from "../../src/system/clock.ts";

/** The VM's daemon must have started it: after an adoption, the daemon holds this socket. */
export async function readDevices(vmDir: string) {
  const qmp = await Qmp.open(join(vmDir, VM_FILES.qmp), realClock, {});
  try {
    const tree = await qmp.monitor("info qtree");
    return {
      names: [...new Set(tree.match(/(?<=dev: )[\w.-]+/g))].sort(),
      serialPorts: Number(/max_ports = (\d+)/.exec(tree)?.[1]),
      optionRoms: (await qmp.monitor("info roms")).match(/genroms\S+/g) ?? [],
    };
  } finally {
    qmp.close();
  }
}
