/** Finds the parts of a served folder that other mounts of its sandbox hide or make read-only. */
import { readlinkSync, realpathSync } from "node:fs";
import { posix } from "node:path";
import { type FolderTree, toPath } from "./folder-tree.ts";
import { hasCode } from "./fuse-messages.ts";
import type { HostFolder } from "./host-folder.ts";
import { type Part, startsWith } from "./protected-parts.ts";

const MAX_LINKS = 40;

/** A folder's names have one character for each byte. */
const toBytes = (path: string): string => Buffer.from(path).toString("latin1");
const isBelow = (inner: string, outer: string): boolean =>
  inner !== outer && !`${posix.relative(outer, inner)}/`.startsWith("../");

function tryRealPath(path: string): string {
  try {
    return realpathSync.native(path);
  } catch {
    return path;
  }
}

/** Lists the sources of the read-only mounts that lie over the same files in another mount. */
export const listReadOnlySources = (folders: readonly HostFolder[]): string[] =>
  folders
    .filter(({ read_only }) => read_only === true)
    .filter((inner) =>
      folders.some(
        ({ path, source }) =>
          isBelow(inner.path, path) &&
          tryRealPath(posix.join(source, posix.relative(path, inner.path))) === inner.source,
      ),
    )
    .map(({ source }) => source);

/**
 * Follows links as the guest does. Returns undefined if they lead out of the folder.
 * @param earlier the guest does not see the links in hidden parts
 */
function findMountPoint(tree: FolderTree, top: string, path: string, earlier: readonly Part[]) {
  const links: string[][] = [];
  let [names, rest]: [string[], string[]] = [[], posix.relative(top, path).split("/")];
  while (links.length < MAX_LINKS) {
    const name = rest.shift();
    if (name === undefined) return { names, links };
    if (name === "" || name === "..") break;
    let target: string | undefined;
    try {
      if (!earlier.some((part) => part.isHidden && startsWith(names, part.names)))
        target = tree.usePath(names, (fd) => readlinkSync(toPath(fd, name), "latin1"));
    } catch (error) {
      // A guest could close a folder for a moment to conceal a link, so that folder is the part.
      if (!hasCode(error, "EINVAL", "ENOENT", "ENOTDIR", "ESTALE")) return { names, links };
    }
    if (target === undefined) names.push(name);
    else {
      links.push([...names, name]);
      rest = posix.relative(top, posix.resolve(top, ...names, target, ...rest)).split("/");
      names = [];
    }
  }
  return undefined;
}

/** @param inner the guest's paths of the mounts inside the folder */
export function findParts(
  tree: FolderTree,
  { source, path }: Pick<HostFolder, "source" | "path">,
  inner: readonly string[],
  readOnlySources: readonly string[],
): { covered: Part[]; uncovered: Part[] } {
  const readOnly = new Set(
    readOnlySources
      .filter((other) => isBelow(other, source))
      .map((other) => toBytes(posix.relative(source, other))),
  );
  const covered: Part[] = [];
  for (const innerPath of inner.toSorted()) {
    const found = findMountPoint(tree, toBytes(path), toBytes(innerPath), covered);
    if (found !== undefined)
      covered.push({ ...found, isHidden: !readOnly.delete(found.names.join("/")) });
  }
  // The sandbox has the same folder at a second path, where no mount lies over these parts.
  const uncovered = [...readOnly].map((at) => ({
    names: at.split("/"),
    isHidden: false,
    links: [],
  }));
  return { covered, uncovered };
}
