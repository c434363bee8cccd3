/**
 * Decides which entries of an image the client writes into its folder. The archive comes from a
 * guest, and the client may be root, so no entry is trusted. Names have one character for each byte.
 */
import { posix } from "node:path";
import type { TarEntry } from "../../../formats/tar/tar-entry.ts";
import { DockerError } from "../protocol/errors.ts";

export interface ExportEntry extends Pick<
  TarEntry,
  "name" | "kind" | "linkName" | "mode" | "mtimeSeconds" | "sizeBytes"
> {
  /** Of a file's bytes among those of all files. */
  readonly offset: number;
}

/** A guest creates these folders, even in `scratch`. */
const GUEST_FOLDERS = ["etc", "tmp"];
/** The files will belong to the client's user, whose rights these bits would give away. */
const SET_ID_BITS = 0o6000;

const toText = (name: string): string => Buffer.from(name, "latin1").toString();

const refuse = (name: string, reason: string): DockerError =>
  new DockerError(400, `cannot export ${JSON.stringify(toText(name))}: ${reason}`);

/** Returns the entries by their paths, in which each parent is a folder. */
function toTree(entries: readonly ExportEntry[]): Map<string, ExportEntry> {
  const tree = new Map<string, ExportEntry>();
  for (const entry of entries) {
    const name = entry.name.replace(/\/$/, "");
    if (/(^|\/)\.{0,2}(\/|$)|\0/.test(name)) throw refuse(name, "the path is not inside the image");
    if (tree.has(name)) throw refuse(name, "the image has this path twice");
    if (name.includes("/") && tree.get(posix.dirname(name))?.kind !== "directory")
      throw refuse(name, "its parent is not a folder");
    const source = entry.kind === "hardlink" ? tree.get(entry.linkName) : entry;
    if (source === undefined || (source !== entry && source.kind === "directory"))
      throw refuse(name, "the hard link names no file of the image");
    tree.set(name, { ...source, name });
  }
  return tree;
}

/** The client writes the bytes later, and would follow a link that has replaced a file or folder. */
function assertDistinctLinks(entries: Iterable<ExportEntry>): void {
  const seen = new Map<string, ExportEntry>();
  for (const entry of entries) {
    const key = toText(entry.name).toLowerCase().toUpperCase().normalize("NFD");
    const other = seen.get(key);
    if (other !== undefined && [entry.kind, other.kind].includes("symlink"))
      throw refuse(entry.name, "a link and another path differ only in case");
    seen.set(key, entry);
  }
}

/**
 * Returns folders, files and links in the order that the client demands.
 * @param ignoresCase describes the client's file system
 * @throws DockerError for an entry that could lead out of the folder
 */
export function planExport(archive: readonly ExportEntry[], ignoresCase: boolean) {
  const tree = toTree(archive);
  if (ignoresCase) assertDistinctLinks(tree.values());
  for (const folder of GUEST_FOLDERS) {
    const isEmpty = ![...tree.keys()].some((name) => name.startsWith(`${folder}/`));
    if (isEmpty && tree.get(folder)?.kind === "directory") tree.delete(folder);
  }
  // A folder's content comes directly after the folder.
  const sorted = [...tree.values()]
    .map((entry) => ({ entry, key: entry.name.replaceAll("/", "\0") }))
    .sort((a, b) => (a.key < b.key ? -1 : 1));
  const entries: ExportEntry[] = [];
  const notes = new Set<string>();
  const namesByOffset = new Map<number, string>();
  for (const { entry } of sorted) {
    const { name, kind, offset } = entry;
    if (!["file", "directory", "symlink"].includes(kind)) {
      notes.add("devices and pipes are not exported");
      continue;
    }
    if (entry.mode & SET_ID_BITS) notes.add("setuid and setgid bits are not exported");
    const mode = entry.mode & ~SET_ID_BITS;
    // Of the names of one file, the first in this order gets the bytes.
    const hasBytes = kind === "file" && entry.sizeBytes > 0;
    const first = hasBytes ? namesByOffset.get(offset) : undefined;
    if (hasBytes) namesByOffset.set(offset, first ?? name);
    if (first !== undefined) entries.push({ ...entry, mode, kind: "hardlink", linkName: first });
    else entries.push({ ...entry, mode, linkName: kind === "symlink" ? entry.linkName : "" });
  }
  return { entries, notes };
}
