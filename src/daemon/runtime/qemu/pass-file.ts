/** Lets a running QEMU read a file that its confinement does not allow. */
import { resolve } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { VM_FILES } from "./command.ts";
import { connectWithFile } from "./launcher.ts";
import { Qmp } from "./qmp.ts";

/**
 * Uses the second control channel, which the spawner's children can reach, so the VM must not be an
 * adopted one. All channels share QEMU's sets of descriptors, and it keeps an unused set as long as
 * the first channel is open.
 * @param dir the VM's folder
 * @returns the path by which QEMU opens the file
 */
export async function passFile(dir: string, path: string, clock: Clock): Promise<string> {
  const files = { socket: VM_FILES.qmp, log: VM_FILES.log, file: resolve(path) };
  const qmp = new Qmp(await connectWithFile(dir, files), clock);
  try {
    const [, added] = await Promise.all([qmp.execute("qmp_capabilities"), qmp.execute("add-fd")]);
    return `/dev/fdset/${(added as { "fdset-id": number })["fdset-id"]}`;
  } finally {
    qmp.close();
  }
}
