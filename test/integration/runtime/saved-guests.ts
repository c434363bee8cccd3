/** Looks at the saved memory of real guests. */
import { statSync } from "node:fs";
import { join } from "node:path";
import { readManifest } from "../../../src/system/bulk/file-manifest.ts";
import { readSavedMemory } from "../../../src/runtime/memory/saved-memory.ts";
import type { Guests } from "./guests.ts";

export const MIB = 1_048_576;
const DATA = "/dev/shm/data";

/** Runs a script of busybox commands in the sandbox, and returns what it prints. */
export async function shell(on: Guests, sandboxId: string, script: string): Promise<string> {
  const command = { argv: ["/bin/sh", "-c", script], env: [], user: "", workingDir: "/" };
  const output = (await (await on.driver.guest(sandboxId)).start(command)).output();
  let text = "";
  for (let next = await output.next(); next.done !== true; next = await output.next()) {
    text += Buffer.from(next.value.bytes).toString();
  }
  return text;
}

/** Checksum of the data that `fillMemory` has made. */
export const sumMemory = (on: Guests, sandboxId: string): Promise<string> =>
  shell(on, sandboxId, `/bin/busybox md5sum ${DATA}`);

/** Makes data that only the guest's memory has, and returns its checksum. */
export async function fillMemory(on: Guests, sandboxId: string, mib: number): Promise<string> {
  const copies = "/dev/shm/part ".repeat(mib);
  await shell(
    on,
    sandboxId,
    `head -c ${MIB} /dev/urandom > /dev/shm/part; cat ${copies} > ${DATA}`,
  );
  const sum = await sumMemory(on, sandboxId);
  if (!/^[0-9a-f]{32} /.test(sum)) throw new Error(`no data in the guest: ${sum}`);
  return sum;
}

export const freeMemory = (on: Guests, sandboxId: string): Promise<string> =>
  shell(on, sandboxId, `/bin/busybox rm ${DATA}`);

/** Pauses a sandbox, and returns its memory with the packs, the largest first. */
export async function pause(on: Guests, sandboxId: string) {
  await on.driver.pause({ sandboxId });
  const memory = await readSavedMemory(join(on.sandboxDir(sandboxId), "paused"));
  const packs = memory.packPaths
    .map((path) => ({ path, ino: statSync(path).ino, bytes: statSync(path).size }))
    .sort((a, b) => b.bytes - a.bytes);
  return { ...memory, packs, bytes: packs.reduce((sum, { bytes }) => sum + bytes, 0) };
}

export const resume = (on: Guests, sandboxId: string) =>
  on.driver.resume({ sandboxId, guest: on.guest });

export async function fork(on: Guests, sandboxId: string, ...ids: string[]) {
  const copies = ids.map((id) => ({ sandboxId: id, dir: on.sandboxDir(id) }));
  const made = await on.driver.fork({ sandboxId, copies, guest: on.guest });
  return made.map((one) => {
    if (one instanceof Error) throw one;
    return one;
  });
}

export const readDigests = (paths: readonly string[]): Promise<string[]> =>
  Promise.all(paths.map(async (path) => (await readManifest(path)).digest));
