/** A tmpfs gets the mode of the folder that it hides. Only this client sees a folder of a bind. */
import { lstatSync } from "node:fs";
import { posix } from "node:path";
import type { HostFolder } from "../../folders/host-folder.ts";

interface Tmpfs {
  readonly path: string;
  readonly options: string | undefined;
}

function readFolderMode(path: string): number | undefined {
  try {
    const stats = lstatSync(path);
    return stats.isDirectory() ? stats.mode & 0o7777 : undefined;
  } catch {
    return undefined;
  }
}

/** @param mounts all mounts of the container, of which only binds have a source */
export function withBindMode(
  tmpfs: Tmpfs,
  mounts: readonly (HostFolder | { readonly path: string })[],
): Tmpfs {
  const path = posix.resolve("/", tmpfs.path);
  const [outer] = mounts
    .filter((mount) => path.startsWith(`${posix.resolve("/", mount.path)}/`))
    .sort((a, b) => b.path.length - a.path.length);
  if (outer === undefined || !("source" in outer)) return tmpfs;
  const mode = readFolderMode(outer.source + path.slice(outer.path.length));
  if (mode === undefined) return tmpfs;
  // A later `mode` replaces this one.
  return { ...tmpfs, options: [`mode=${mode.toString(8)}`, tmpfs.options].filter(Boolean).join() };
}
