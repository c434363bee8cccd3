/**
 * Decides where the entries of an archive go when a build copies some of them. Names are byte
 * strings, as in archives. Pure.
 */
import { IgnorePatterns } from "./ignore-patterns.ts";
import { wildcards, type Wildcards } from "../base/wildcards.ts";

export interface ArchiveEntry {
  readonly name: string;
  readonly isFolder: boolean;
}

/** How the entries of an archive change on their way into a guest. */
export interface ArchiveChange {
  /** Returns the new name, or undefined for an entry that is left out. */
  readonly rename: (name: string) => string | undefined;
  /** If absent, entries keep their owner. */
  readonly owner?: { readonly uid: number; readonly gid: number };
  /** Permission bits of everything; those of the archive by default. */
  readonly mode?: number;
}

/** Reads and changes tar archives, plain or compressed. */
export interface Archives {
  /** @throws AppError invalid_request when it is no archive, or a damaged one */
  list(source: AsyncIterable<Uint8Array>): Promise<readonly ArchiveEntry[]>;
  /** @throws AppError invalid_request, also for a hard link to a file that is left out */
  change(source: AsyncIterable<Uint8Array>, change: ArchiveChange): AsyncGenerator<Uint8Array>;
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

interface Match {
  readonly from: string;
  readonly isFolder: boolean;
}

const lastPart = (name: string): string => name.slice(name.lastIndexOf("/") + 1);
const joined = (...parts: readonly string[]): string => parts.filter((one) => one !== "").join("/");

/** All names in the archive, also those of folders that have no entry of their own. */
function namesIn(entries: readonly ArchiveEntry[]): Map<string, boolean> {
  const known = new Map<string, boolean>([["", true]]);
  for (const { name, isFolder } of entries) {
    const clean = cleanName(name);
    if (clean === undefined) continue;
    if (clean !== "") known.set(clean, isFolder);
    for (let at = clean.lastIndexOf("/"); at > 0; at = clean.lastIndexOf("/", at - 1)) {
      known.set(clean.slice(0, at), true);
    }
  }
  return known;
}

interface CopyTarget {
  /** Absolute path. */
  readonly to: string;
  /** `to` is a folder or has to become one. */
  readonly isFolder: boolean;
  /** Leaves paths out, relative to the folder that is copied. */
  readonly exclude?: IgnorePatterns;
}

const NOTHING = new IgnorePatterns([]);

/**
 * Copies as container engines do: of a folder its content, a file into the folder `to` or under
 * that name.
 * @returns a text instead if a source is missing
 */
export function planCopy(
  entries: readonly ArchiveEntry[],
  sources: readonly string[],
  { to, isFolder, exclude = NOTHING }: CopyTarget,
): CopyPlan | string {
  const known = namesIn(entries);
  const matches: Match[] = [];
  for (const source of sources) {
    const wanted = cleanName(source);
    if (wanted === undefined) return `${source} leads out of the copied files`;
    const pattern = isPattern(wanted) && !known.has(wanted) ? parseCopyPattern(wanted) : undefined;
    const found = pattern
      ? [...known.keys()].filter((name) => name !== "" && pattern.test(name))
      : [wanted].filter((name) => known.has(name));
    if (found.length === 0) return `there is no ${source} among the copied files`;
    for (const from of found) matches.push({ from, isFolder: known.get(from) === true });
  }
  const isInto = isFolder || matches.length > 1;
  const root = to.slice(1);
  const files = new Set(matches.filter((one) => !one.isFolder).map(({ from }) => from));
  const folders = new Set(matches.filter((one) => one.isFolder).map(({ from }) => from));
  const needsFolder = isInto || matches.some((match) => match.isFolder);
  return {
    targets(name) {
      const clean = cleanName(name);
      if (clean === undefined || clean === "") return [];
      const found = new Set<string>();
      if (files.has(clean) && !exclude.ignores(lastPart(clean))) {
        found.add(isInto ? joined(root, lastPart(clean)) : root);
      }
      // A folder itself is made before, so that one that exists keeps its owner and mode.
      for (let at = clean.lastIndexOf("/"); at > 0; at = clean.lastIndexOf("/", at - 1)) {
        const inside = clean.slice(at + 1);
        if (folders.has(clean.slice(0, at)) && !exclude.ignores(inside)) {
          found.add(joined(root, inside));
        }
      }
      if (folders.has("") && !exclude.ignores(clean)) found.add(joined(root, clean));
      return [...found];
    },
    folder: needsFolder ? to : to.slice(0, Math.max(1, to.lastIndexOf("/"))),
  };
}
