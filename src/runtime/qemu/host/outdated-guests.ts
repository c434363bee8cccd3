/** Finds the sandboxes whose processes still run code that an update has replaced. */
import { existsSync } from "node:fs";
import { readFile, readdir, readlink, realpath } from "node:fs/promises";
import { basename, dirname, join } from "node:path";
import { WEAK_CONFINEMENT, type InstalledQemu, type OutdatedGuest } from "../../../domain/index.ts";
import { findProgram } from "../../../system/programs.ts";
import { REQUESTS_SOCKET } from "../network/network.ts";
import { parseProgramFiles, type ProgramFile } from "../process/program-files.ts";
import { findVms } from "../process/vm-process.ts";
import { isLibslirp } from "./installed-programs.ts";

/** Blank if the process has ended, or is another user's. */
const readLink = (pid: number | string, name: string): Promise<string> =>
  readlink(`/proc/${pid}/${name}`).catch(() => "");

/** Returns the folders whose filter runs another file. Descriptor 0 is a filter's folder. */
async function findOutdatedFilters(installed: string): Promise<Set<string>> {
  const folders = new Set<string>();
  for (const pid of await readdir("/proc")) {
    const program = /^\d+$/.test(pid) ? await readLink(pid, "exe") : "";
    if (program !== installed && basename(program).startsWith("netfilter-"))
      folders.add(await readLink(pid, "fd/0"));
  }
  return folders;
}

/** A file is replaced if it was deleted, or if a new VM would get it from another path. */
export async function findOutdatedGuests(
  sandboxesDir: string,
  installed: readonly InstalledQemu[],
): Promise<OutdatedGuest[]> {
  const folder = await realpath(sandboxesDir).catch(() => sandboxesDir);
  const shim = await realpath(findProgram("open-shim.so"));
  const filters = await findOutdatedFilters(await realpath(findProgram("netfilter")));
  const paths = installed.flatMap(({ qemu, libslirp }) => [qemu.path, libslirp?.path]);
  const nameIfReplaced = ({ path, isDeleted }: ProgramFile): string[] => {
    const name = basename(path);
    // The shim counts as a part of the confinement.
    if (/^(open|listen)-shim-/.test(name)) return [];
    const known = isLibslirp(path) ? "libslirp" : name.startsWith("qemu-system-") ? "QEMU" : "";
    return isDeleted || (known !== "" && !paths.includes(path)) ? [known || name] : [];
  };
  const guests: OutdatedGuest[] = [];
  for (const { id, dir } of await findVms([folder])) {
    // The warm pool checks its own VMs, and the VMs in other folders end soon.
    if (dirname(dir) !== folder || basename(dir).startsWith(".")) continue;
    const files = parseProgramFiles(await readFile(`/proc/${id.pid}/maps`, "utf8").catch(() => ""));
    if (files.length === 0) continue;
    const replaced = files.flatMap(nameIfReplaced);
    if (filters.has(dir)) replaced.push("the network filter");
    if (!files.some(({ path, isDeleted }) => path === shim && !isDeleted)) {
      // A QEMU without a listener for its filter makes its own sockets.
      const makesSockets = !existsSync(join(dir, REQUESTS_SOCKET));
      replaced.push(makesSockets ? WEAK_CONFINEMENT : "QEMU's preloaded library");
    }
    if (replaced.length > 0) guests.push({ id: basename(dir), replaced });
  }
  return guests;
}
