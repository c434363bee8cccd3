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

function listProgramFiles(pid: number): ProgramFile[] {
  try {
    return parseProgramFiles(readFileSync(`/proc/${pid}/maps`, "utf8"));
  } catch {
    return [];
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

/** @returns a test whether one of the files has changed since this call */
function watchFiles(paths: readonly string[]): () => boolean {
  const readIds = () => paths.map(readFileId).join();
  const before = readIds();
  return () => readIds() !== before;
}

function watchMappedPrograms(pid: number): () => boolean {
  const files = listProgramFiles(pid);
  if (files.some(({ isDeleted }) => isDeleted)) return () => true;
  return watchFiles(files.map(({ path }) => path));
}

/**
 * Call this before a VM starts. The result reports whether a new VM would run other code. Only its
 * first call reads the VM's mappings, which takes milliseconds with a memory layer.
 */
export function watchPrograms(program: string): (pid: number) => boolean {
  // QEMU's mappings show neither the filter and the launcher, nor a link that leads elsewhere now.
  const hasUnmappedChanged = watchFiles([
    ...SEARCH_PATH.split(":").map((folder) => resolve(folder, program)),
    ...[findProgram("netfilter"), findProgram("launcher"), "/etc/ld.so.cache"],
  ]);
  let hasMappedChanged: (() => boolean) | undefined;
  return (pid) => hasUnmappedChanged() || (hasMappedChanged ??= watchMappedPrograms(pid))();
}
