/** The program and the guest's commands of test/fixtures/memory-holder. */
import { readFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { execa } from "execa";
import { SOURCES, compile } from "../../scripts/lib/native.mjs";
import { HOST_ARCHITECTURE } from "../../src/system/architecture.ts";
import { sharedFolder } from "./shared.ts";

const FOLDER = join(import.meta.dirname, "../fixtures/memory-holder");
const FLAGS = ["-static", "-O2", "-s", "-Wall", "-Werror"];

export const HOLDER_PATH = "/root/memory-holder";
/** Exists from the first work on, for as long as the guest keeps its memory. */
export const HOLDER_SOCKET = "/dev/shm/memory-holder";
export const CHECK_HOLDER = `${HOLDER_PATH} check`;

/** @param dirs get held files, as do a tmpfs and the guest's disk */
export const toHolderWork = (mib: number, dirs: readonly string[]): string =>
  `${HOLDER_PATH} work ${mib} /dev/shm /root ${dirs.join(" ")}`;

export async function compileHolder(architecture = HOST_ARCHITECTURE): Promise<Buffer> {
  const dir = await sharedFolder(`memory-holder-${architecture}`, async (work) => {
    const path = join(work, "program");
    if (architecture === HOST_ARCHITECTURE)
      await execa("musl-gcc", [...FLAGS, "-o", path, join(FOLDER, "main.c")]);
    else compile({ folder: relative(SOURCES, FOLDER), flags: FLAGS, architecture, path }, path);
  });
  return readFile(join(dir, "program"));
}
