/**
 * Decides where the entries of an archive go when a build copies some of them. Names are byte
 * strings, as in archives. Pure.
 */
import { IgnorePatterns } from "./ignore-patterns.ts";
import { wildcards, type Wildcards } from "../base/wildcards.ts";

export interface ArchiveEntry {
  readonly name: string;
  readonly kind: "file" | "directory" | "symlink" | "hardlink" | "chardev" | "blockdev" | "fifo";
  /** Target of a symbolic or hard link. */
  readonly linkName: string;
  readonly mode: number;
  readonly uid: number;
  readonly gid: number;
  readonly mtimeSeconds: number;
  /** Identifies the data or a device's numbers, and extended attributes. Only `withDigests`. */
  readonly digest?: string | undefined;
}

/** Returns an entry as it goes into a guest, or undefined if it is left out. */
export type ArchiveChange = (entry: ArchiveEntry, index: number) => ArchiveEntry | undefined;

/** Reads and changes tar archives, plain or compressed. */
export interface Archives {
  /** @throws AppError invalid_request when it is no archive, or a damaged one */
  list(
    source: AsyncIterable<Uint8Array>,
    options?: { readonly withDigests?: boolean },
  ): Promise<readonly ArchiveEntry[]>;
  /** @throws AppError invalid_request */
  change(source: AsyncIterable<Uint8Array>, change: ArchiveChange): AsyncGenerator<Uint8Array>;
  /** Writes an archive of entries without data: folders and links. */
  write(entries: Iterable<ArchiveEntry>): AsyncGenerator<Uint8Array>;
}

export interface CopyPlan {
  /** New names of an entry, without a slash in front. Several if it was selected more than once. */
  readonly targets: (name: string) => readonly string[];
  /** Folder that has to exist before anything is copied. */
  readonly folder: string;
}

/** Returns the name without empty and `.` components, or undefined if it leads out of its root. */
export function cleanName(name: string): string | undefined {
  const parts = name.split("/").filter((part) => part !== "" && part !== ".");
  return parts.includes("..") ? undefined : parts.join("/");
}

/** Matches a character of UTF-8 that is no slash. */
const ANY = /[^/\x80-\uffff]|[\xc0-\xff][\x80-\xbf]*/y;
const TOKEN = /\\(.)|\[([!^]?)([^\]]{1,256})\]|[^]/g;

export const isPattern = (path: string): boolean => /[*?[]/.test(path);

/** Reads `*`, `?` and `[…]`, of which none matches a slash. */
export const parseCopyPattern = (path: string): Wildcards =>
  wildcards(
    Array.from(path.matchAll(TOKEN), ([token, kept, not, set]) => {
      if (set !== undefined) return parseCharacterSet(set, not !== "");
      return kept ?? (token === "*" ? { many: ANY } : token === "?" ? ANY : token);
    }),
  );

/** Translates a set of characters. A range in the wrong order, such as `z-a`, has none. */
function parseCharacterSet(set: string, isNegated: boolean): RegExp {
  const escaped = (char: string) => char.replace(/[\\[^-]/, "\\$&");
  const inside = Array.from(set.matchAll(/([^])(?:-([^]))?/g), ([, from = "", to = from]) =>
    from > to ? "" : `${escaped(from)}-${escaped(to)}`,
  ).join("");
  return new RegExp(isNegated ? `(?![${inside}])(?:${ANY.source})` : `[${inside}]`, "y");
}

export const baseName = (name: string): string => name.slice(name.lastIndexOf("/") + 1);

export const joinPath = (folder: string, name: string): string =>
  folder === "" || name === "" ? folder + name : `${folder}/${name}`;

type NamedEntry = Pick<ArchiveEntry, "name" | "kind">;

/** All names in the archive, also those of folders that have no entry of their own. */
function namesIn(entries: readonly NamedEntry[]): Map<string, boolean> {
  const known = new Map<string, boolean>([["", true]]);
  for (const { name, kind } of entries) {
    const clean = cleanName(name);
    if (clean === undefined) continue;
    if (clean !== "") known.set(clean, kind === "directory");
    for (let at = clean.lastIndexOf("/"); at > 0; at = clean.lastIndexOf("/", at - 1)) {
      known.set(clean.slice(0, at), true);
    }
  }
  return known;
}

/** A file or folder of an archive that is copied. */
export interface CopySelection {
  /** Its name in the archive; blank for the whole archive. */
  readonly from: string;
  readonly isFolder: boolean;
  /** Its path in the target folder. Blank for a folder of which only the content is copied. */
  readonly name: string;
}

export interface CopyTarget {
  /** Absolute path. */
  readonly to: string;
  /** `to` is a folder or has to become one. */
  readonly isFolder: boolean;
  /** Leaves paths out, relative to the target folder. */
  readonly exclude?: IgnorePatterns | undefined;
}

const NOTHING = new IgnorePatterns([]);

/**
 * Copies as container engines do: of a folder its content, a file into the folder `to` or under
 * that name.
 */
export function planSelections(
  selections: readonly CopySelection[],
  { to, isFolder, exclude = NOTHING }: CopyTarget,
): CopyPlan {
  const isInto =
    isFolder || selections.length > 1 || selections.some((selection) => selection.isFolder);
  const root = to.slice(1);
  const bySource = new Map<string, CopySelection[]>();
  for (const selection of selections)
    bySource.set(selection.from, [...(bySource.get(selection.from) ?? []), selection]);
  return {
    targets(name) {
      const clean = cleanName(name);
      if (clean === undefined) return [];
      const found = new Set<string>();
      for (let at = clean.length; ; at = Math.max(0, clean.lastIndexOf("/", at - 1))) {
        const inside = clean.slice(at === 0 ? 0 : at + 1);
        for (const selection of bySource.get(clean.slice(0, at)) ?? []) {
          const path = joinPath(selection.name, inside);
          // The target folder is made before, so that an existing one keeps its owner and mode.
          if (path === "" || (inside !== "" && !selection.isFolder) || exclude.ignores(path))
            continue;
          found.add(isInto ? joinPath(root, path) : root);
        }
        if (at === 0) return [...found];
      }
    },
    folder: isInto ? to : to.slice(0, Math.max(1, to.lastIndexOf("/"))),
  };
}

/** Plans the copy of the entries that the sources name, unless a source is missing. */
export function planCopy(
  entries: readonly NamedEntry[],
  sources: readonly string[],
  target: CopyTarget,
): CopyPlan | { readonly problem: string } {
  const isWhole = sources.every((source) => cleanName(source) === "");
  const known = namesIn(isWhole ? [] : entries);
  const selections: CopySelection[] = [];
  for (const source of sources) {
    const wanted = cleanName(source);
    if (wanted === undefined) return { problem: `${source} leads out of the copied files` };
    const pattern = isPattern(wanted) && !known.has(wanted) ? parseCopyPattern(wanted) : undefined;
    const found = pattern
      ? [...known.keys()].filter((name) => name !== "" && pattern.test(name))
      : [wanted].filter((name) => known.has(name));
    if (found.length === 0) return { problem: `there is no ${source} among the copied files` };
    for (const from of found) {
      const isFolder = known.get(from) === true;
      selections.push({ from, isFolder, name: isFolder ? "" : baseName(from) });
    }
  }
  return planSelections(selections, target);
}
