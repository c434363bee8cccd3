/**
 * Lists the packages of a finished tree. It reads only the files in which package managers and
 * linkers name them, so a build hardly takes longer. A file that cannot be read is named in the
 * list, and never fails the build.
 */
import type { InstalledPackage, PackageList } from "../../domain/core.ts";
import { readableName } from "../../formats/image-error.ts";
import type { LayerLimits } from "../../formats/tar/limits.ts";
import { TreePaths } from "../layers/tree-path.ts";
import type { ReadableTree, TreeNode } from "../rootfs-tree.ts";
import { parseApk, parseDistribution, parseDpkg } from "./databases.ts";
import type { PackageNotes } from "../layers/package-notes.ts";
import { parseRpm } from "./rpm.ts";
import { MAX_FILES, NOTE_BYTES, PackageFiles, readSource, type Source } from "./scattered.ts";

/** Databases grow with the number of packages; 4,000 take 5 MB with dpkg and 40 MB with rpm. */
const DATABASE_BYTES = 256 * 1024 * 1024;
const MAX_PACKAGES = 20_000;
const MAX_UNREAD = 20;
const PARALLEL = 32;

type Read = PackageFiles["read"];

/** @param scattered spares the walk through the tree */
export async function readPackages(
  tree: ReadableTree,
  limits: LayerLimits,
  notes: Pick<PackageNotes, "find">,
  scattered?: readonly Source[],
): Promise<PackageList> {
  const unread: string[] = [];
  const files = new PackageFiles(tree, notes);
  const { read } = files;
  const system = systemSources(tree, new TreePaths(tree, limits), read, unread);
  const sources = [...system, ...(scattered ?? files.listSources())];
  if (sources.length > MAX_FILES) unread.push(`${sources.length - MAX_FILES} further files`);
  const found = new Map<string, InstalledPackage>();
  for (let at = 0; at < Math.min(sources.length, MAX_FILES); at += PARALLEL) {
    const some = sources.slice(at, Math.min(at + PARALLEL, MAX_FILES)).map(readSource);
    for (const result of (await Promise.all(some)).flat()) {
      // In the order of the sources, however long each has taken to read.
      if (typeof result === "string") {
        unread.push(result);
        continue;
      }
      const { kind, name, version, architecture } = result;
      found.set([kind, name, version, architecture].join("\0"), result);
    }
  }
  const packages = [...found]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([, installedPackage]) => installedPackage);
  if (packages.length > MAX_PACKAGES) {
    unread.push(`${packages.length - MAX_PACKAGES} further packages`);
  }
  const more = unread.length - MAX_UNREAD;
  return {
    distribution: await readDistribution(tree, new TreePaths(tree, limits), read),
    packages: packages.slice(0, MAX_PACKAGES),
    unread: [...unread.slice(0, MAX_UNREAD), ...(more > 0 ? [`${more} further files`] : [])],
  };
}

/** Finds an entry by its path, following symlinks to directories. */
function find(tree: ReadableTree, paths: TreePaths, path: string): TreeNode | undefined {
  const parts = path.split("/");
  const name = parts.pop() ?? "";
  try {
    const directory = paths.directory(parts, { create: false });
    return directory && tree.child(directory.node, name);
  } catch {
    // The image's symlinks form a loop.
    return undefined;
  }
}

async function readDistribution(tree: ReadableTree, paths: TreePaths, read: Read): Promise<string> {
  for (const path of ["usr/lib/os-release", "etc/os-release"]) {
    const node = find(tree, paths, path);
    if (node?.kind !== "file") continue;
    const text = await read(node, NOTE_BYTES).catch(() => Buffer.alloc(0));
    return parseDistribution(text.toString("utf8"));
  }
  return "";
}

const DATABASES = [
  { path: "var/lib/dpkg/status", parse: (bytes: Buffer) => parseDpkg(bytes.toString("utf8")) },
  { path: "lib/apk/db/installed", parse: (bytes: Buffer) => parseApk(bytes.toString("utf8")) },
  { path: "usr/lib/apk/db/installed", parse: (bytes: Buffer) => parseApk(bytes.toString("utf8")) },
  { path: "var/lib/rpm/rpmdb.sqlite", parse: parseRpm },
  { path: "usr/lib/sysimage/rpm/rpmdb.sqlite", parse: parseRpm },
  { path: "usr/share/rpm/rpmdb.sqlite", parse: parseRpm },
] as const;
/** Databases of older and of some other distributions, and changes that rpm had not merged. */
const UNREADABLE = ["Packages", "Packages.db", "rpmdb.sqlite-wal"];

function systemSources(
  tree: ReadableTree,
  paths: TreePaths,
  read: Read,
  unread: string[],
): Source[] {
  const nodes = new Map<TreeNode, Source>();
  for (const { path, parse } of DATABASES) {
    const node = find(tree, paths, path);
    if (node?.kind !== "file" || nodes.has(node)) continue;
    nodes.set(node, { path, packages: async () => parse(await read(node, DATABASE_BYTES)) });
  }
  for (const folder of ["var/lib/rpm", "usr/lib/sysimage/rpm"]) {
    for (const name of UNREADABLE) {
      const node = find(tree, paths, `${folder}/${name}`);
      if (node?.kind !== "file" || node.sizeBytes === 0) continue;
      unread.push(`${folder}/${name} (a format of rpm's database that is not read)`);
    }
  }
  // Images without a package manager have a file for each package.
  const parts = find(tree, paths, "var/lib/dpkg/status.d");
  for (const [name, node] of parts?.kind === "directory" ? tree.children(parts) : []) {
    if (node.kind !== "file" || name.endsWith(".md5sums")) continue;
    const path = `var/lib/dpkg/status.d/${readableName(name)}`;
    const packages = async () => parseDpkg((await read(node, NOTE_BYTES)).toString("utf8"));
    nodes.set(node, { path, packages });
  }
  return [...nodes.values()];
}
