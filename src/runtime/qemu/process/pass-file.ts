/**
 * Gives a running QEMU descriptors that its confinement does not let it open. They go through its
 * second control channel, which the spawner's children can reach.
 */
import { join, resolve } from "node:path";
import type { Clock } from "../../../domain/index.ts";
import { VM_FILES } from "../command.ts";
import { connectWithDescriptor, type Passed } from "./launcher.ts";
import { Qmp } from "../qmp.ts";

async function withDescriptor<T>(
  dir: string,
  passed: Passed,
  clock: Clock,
  use: (second: Qmp) => Promise<T>,
): Promise<T> {
  const files = { socket: VM_FILES.qmp, log: VM_FILES.log };
  const second = new Qmp(await connectWithDescriptor(dir, files, passed), clock);
  try {
    return (await Promise.all([second.execute("qmp_capabilities"), use(second)]))[1];
  } finally {
    second.close();
  }
}

/**
 * The VM must not be an adopted one: QEMU keeps an unused set of descriptors only as long as the
 * first channel is open.
 * @param dir the VM's folder
 * @returns the path by which QEMU opens the file
 */
export async function passFile(dir: string, path: string, clock: Clock): Promise<string> {
  const passed = { file: resolve(path) };
  const added = await withDescriptor(dir, passed, clock, (second) => second.execute("add-fd"));
  return `/dev/fdset/${(added as { "fdset-id": number })["fdset-id"]}`;
}

/**
 * Gives QEMU a connection to a Unix socket in its folder. Calls must not overlap.
 * @param use gets the only channel whose commands can name the connection by `fdname`
 */
export function passConnection(
  qmp: Qmp,
  { dir, socket, fdname }: { dir: string; socket: string; fdname: string },
  clock: Clock,
  use: (second: Qmp) => Promise<unknown>,
): Promise<void> {
  return qmp.lendSocket(join(dir, VM_FILES.qmp), (onEvent) =>
    withDescriptor(dir, { socket }, clock, async (second) => {
      second.onEvent(onEvent);
      await second.execute("getfd", { fdname });
      await use(second);
    }),
  );
}
