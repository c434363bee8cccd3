/** Finds out whether an update has replaced the program or a library of a running process. */
import { readFileSync, statSync } from "node:fs";
import { resolve } from "node:path";
import { findProgram } from "../../../system/programs.ts";
import { SEARCH_PATH } from "./launcher.ts";

export interface ProgramFile {
  readonly path: string;
  readonly isDeleted: boolean;
}

/** Translated code may lie in a memfd, which always counts as deleted. */
const CODE_LINE = / r-xp \S+ \S+ [1-9]\d* +(\/(?!memfd:).*?)( \(deleted\))?$/gm;

/** Returns the program and the libraries that the text of `/proc/PID/maps` names. */
export const parseProgramFiles = (maps: string): ProgramFile[] =>
  [...maps.matchAll(CODE_LINE)].map(([, path = "", mark]) => ({
    path,
    isDeleted: mark !== undefined,
  }));

function hasDeletedProgram(pid: number): boolean {
  try {
    const maps = readFileSync(`/proc/${pid}/maps`, "utf8");
    return parseProgramFiles(maps).some(({ isDeleted }) => isDeleted);
  } catch {
    return false;
  }
}

function readFileId(path: string): string {
  try {
    const file = statSync(path, { throwIfNoEntry: false });
    return file === undefined ? "" : `${file.ino} ${file.mtimeMs}`;
  } catch {
    return "";
  }
}

/** Call this before a VM starts. The result reports whether a new VM would run other code. */
export function watchPrograms(program: string): (pid: number) => boolean {
  // QEMU's mappings show neither the filter and the launcher, nor a link that leads elsewhere now.
  const paths = [
    ...SEARCH_PATH.split(":").map((folder) => resolve(folder, program)),
    ...[findProgram("netfilter"), findProgram("launcher"), "/etc/ld.so.cache"],
  ];
  const readIds = () => paths.map(readFileId).join();
  const before = readIds();
  return (pid) => readIds() !== before || hasDeletedProgram(pid);
}
