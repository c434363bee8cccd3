/**
 * Finds what a source of a copy names, in a build's context or in a stage. Paths are byte strings
 * without a leading slash; the root is blank.
 */
import { splitPath } from "../base/paths.ts";
import { isPattern, joinPath, parseCopyPattern } from "./copy-plan.ts";

export interface SourceNode {
  /** False for a link to a folder. */
  readonly isFolder: boolean;
  /** Target of a symbolic link. */
  readonly target?: string | undefined;
}

/** Receives only paths whose folders are not links. */
export interface SourceTree {
  /** Does not follow a link. Undefined if the path does not exist. */
  stat(path: string): Promise<SourceNode | undefined>;
  /** Lists a folder, sorted. */
  names(folder: string): Promise<readonly string[]>;
}

export interface SourceMatch {
  /** As the source names it. */
  readonly path: string;
  /** With links resolved. */
  readonly real: string;
  readonly isFolder: boolean;
}

/** The limit of Linux. */
const MAX_LINKS = 40;

/** Holds files of mounts between the steps of a build. No copy from a stage includes it. */
export const STAGING_DIR = "/.templatecenter-build";

/** Encodes a text as UTF-8, with one character for each byte. */
export const toByteString = (text: string): string =>
  Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");

export const fromByteString = (bytes: string): string =>
  /[\x80-\xff]/.test(bytes)
    ? new TextDecoder().decode(Uint8Array.from(bytes, (char) => char.charCodeAt(0)))
    : bytes;

export const parentPath = (path: string): string =>
  path.slice(0, Math.max(0, path.lastIndexOf("/")));

/**
 * Follows links as a process would whose root is the tree: absolute links begin at that root, and
 * `..` stops there. Names that do not exist are kept.
 * @param folder without links
 * @throws Error for a loop of links
 */
export async function resolveLinks(
  tree: Pick<SourceTree, "stat">,
  path: string,
  folder = "",
): Promise<string> {
  const pending = path.split("/").reverse();
  let real = folder;
  let links = 0;
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    if (part === "" || part === ".") continue;
    const next = part === ".." ? parentPath(real) : joinPath(real, part);
    const target = part === ".." ? undefined : (await tree.stat(next))?.target;
    if (target === undefined) {
      real = next;
      continue;
    }
    if (++links > MAX_LINKS) throw new Error(`${fromByteString(next)} is a loop of links`);
    if (target.startsWith("/")) real = "";
    pending.push(...target.split("/").reverse());
  }
  return real;
}

/** Returns the part of a source before `/./`, which marks where the kept folders begin. */
const findPivot = (source: string): string =>
  splitPath(source.slice(0, Math.max(0, source.indexOf("/./")))).join("/");

/** Lists a folder and all folders below it, without following links. */
async function withSubfolders(tree: SourceTree, top: SourceMatch): Promise<SourceMatch[]> {
  const found = [top];
  // The loop also visits the folders that it adds.
  for (const { path, real } of found) {
    for (const name of await tree.names(real)) {
      const child = { path: joinPath(path, name), real: joinPath(real, name), isFolder: true };
      if ((await tree.stat(child.real))?.isFolder === true) found.push(child);
    }
  }
  return found;
}

async function matchNames(tree: SourceTree, folder: string, part: string) {
  // Frameworks name files `[id].js`, so an existing name is not read as a pattern.
  if ((await tree.stat(joinPath(folder, part))) !== undefined) return [part];
  if (!isPattern(part)) return [];
  const pattern = parseCopyPattern(part);
  return (await tree.names(folder)).filter((name) => pattern.test(name));
}

async function matchChildren(
  tree: SourceTree,
  folder: SourceMatch,
  part: string,
  follows: boolean,
): Promise<SourceMatch[]> {
  const found: SourceMatch[] = [];
  for (const name of await matchNames(tree, folder.real, part)) {
    const own = joinPath(folder.real, name);
    const real = follows ? await resolveLinks(tree, name, folder.real) : own;
    const node = await tree.stat(real);
    if (node === undefined) continue;
    found.push({ path: joinPath(folder.path, name), real, isFolder: node.isFolder });
  }
  return found;
}

/**
 * Finds the files and folders that a source names. Links are followed, and a dangling link matches
 * nothing.
 * @param options.parents `**` matches any number of folders, and a matched link stays a link
 * @throws Error for a loop of links
 */
export async function findSources(
  tree: SourceTree,
  source: string,
  { parents }: { readonly parents: boolean },
): Promise<SourceMatch[]> {
  const parts = splitPath(source);
  let found: SourceMatch[] = [{ path: "", real: "", isFolder: true }];
  for (const [at, part] of parts.entries()) {
    const isLast = at === parts.length - 1;
    const next = new Map<string, SourceMatch>();
    for (const folder of found.filter(({ isFolder }) => isFolder)) {
      const matches =
        parents && part === "**" && !isLast
          ? await withSubfolders(tree, folder)
          : await matchChildren(tree, folder, part, !parents || !isLast);
      for (const match of matches) next.set(match.path, match);
    }
    found = [...next.values()];
  }
  return found;
}

/**
 * Lists what `parents` creates in the target for a match: the folders above it from the pivot on,
 * and then the match itself. The list is empty for the pivot.
 */
export function listKeptPaths(source: string, path: string): { path: string; kept: string }[] {
  const pivot = findPivot(source);
  const skipped = pivot === "" ? 0 : pivot.split("/").length;
  const parts = path === "" ? [] : path.split("/");
  return parts.slice(skipped).map((_, at) => ({
    path: parts.slice(0, skipped + at + 1).join("/"),
    kept: parts.slice(skipped, skipped + at + 1).join("/"),
  }));
}
