/**
 * Lists the packages of a finished tree. It reads only the files in which package managers and
 * linkers name them, so a build hardly takes longer. A file that cannot be read is named in the
 * list, and never fails the build.
 */
import type { InstalledPackage, PackageList } from "../../../domain/core.ts";
import { readableName } from "../../../formats/image-error.ts";
import type { LayerLimits } from "../../../formats/tar/limits.ts";
import { TreePaths } from "../layers/tree-path.ts";
import type { ReadableTree, TreeNode } from "../rootfs-tree.ts";
import { parseApk, parseDistribution, parseDpkg, parseNpm, parsePython } from "./databases.ts";
import { readGoModules, type ReadPart } from "./go-binary.ts";
import type { PackageNotes } from "../layers/package-notes.ts";
import { parseRpm } from "./rpm.ts";

/** Databases grow with the number of packages; 4,000 take 5 MB with dpkg and 40 MB with rpm. */
const DATABASE_BYTES = 256 * 1024 * 1024;
const NOTE_BYTES = 1024 * 1024;
/** `METADATA` begins with its fields. A description of any length follows. */
const METADATA_BYTES = 16 * 1024;
/** The smallest Go program is larger. */
const PROGRAM_BYTES = 512 * 1024;
const MAX_FILES = 50_000;
const MAX_PACKAGES = 20_000;
const MAX_UNREAD = 20;
const PARALLEL = 32;

type Read = (node: TreeNode, maxBytes: number) => Promise<Buffer>;
interface Source {
  readonly path: string;
  readonly packages: () => Promise<InstalledPackage[]>;
}

export async function readPackages(
  tree: ReadableTree,
  limits: LayerLimits,
  notes: Pick<PackageNotes, "find">,
): Promise<PackageList> {
  const unread: string[] = [];
  const read: Read = async (node, maxBytes) => {
    if (node.sizeBytes > maxBytes) throw new Error(`it has ${node.sizeBytes} bytes`);
    return notes.find(node) ?? Buffer.from(await tree.readFile(node));
  };
  const system = systemSources(tree, new TreePaths(tree, limits), read, unread);
  const sources = [...system, ...scattered(tree, read, notes)];
  if (sources.length > MAX_FILES) unread.push(`${sources.length - MAX_FILES} further files`);
  const found = new Map<string, InstalledPackage>();
  for (let at = 0; at < Math.min(sources.length, MAX_FILES); at += PARALLEL) {
    const some = sources.slice(at, Math.min(at + PARALLEL, MAX_FILES)).map(async (source) => {
      try {
        return await source.packages();
      } catch (error) {
        // Messages of other errors may quote the file.
        const isOwn = error instanceof Error && error.constructor === Error;
        return `${source.path} (${isOwn ? error.message : "damaged"})`;
      }
    });
    for (const one of (await Promise.all(some)).flat()) {
      // In the order of the sources, however long each has taken to read.
      if (typeof one === "string") {
        unread.push(one);
        continue;
      }
      const { kind, name, version, architecture } = one;
      found.set([kind, name, version, architecture].join("\0"), one);
    }
  }
  const packages = [...found].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, one]) => one);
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

/** Where npm packages can be: in a modules folder, or in one of its packages. */
type Inside = "nothing" | "modules" | "package";

interface Folder {
  readonly node: TreeNode;
  readonly path: string;
  readonly inside: Inside;
}

/** Finds what is spread over the tree: packages of npm and Python, and programs written in Go. */
function scattered(tree: ReadableTree, read: Read, notes: Pick<PackageNotes, "find">): Source[] {
  const found: Source[] = [];
  const programs = new Set<TreeNode>();
  const head = async (node: TreeNode) => {
    const part = { start: 0, length: METADATA_BYTES };
    const bytes = notes.find(node) ?? Buffer.from(await tree.readFile(node, part));
    return bytes.toString("utf8", 0, METADATA_BYTES);
  };
  const add = (folder: Folder, name: string, packages: Source["packages"]) => {
    found.push({ path: readableName(`${folder.path}/${name}`.slice(1)), packages });
  };
  const folders: Folder[] = [{ node: tree.root, path: "", inside: "nothing" }];
  for (let folder = folders.pop(); folder !== undefined; folder = folders.pop()) {
    const { inside, path } = folder;
    const isPackage = inside === "package";
    const isPython = path.endsWith(".dist-info") || path.endsWith(".egg-info");
    // Walks through every entry of the image, so it must be cheap.
    for (const [name, node] of tree.children(folder.node)) {
      if (node.kind === "directory") {
        folders.push({ node, path: `${path}/${name}`, inside: classifyChild(inside, name) });
      } else if (node.kind !== "file") continue;
      else if (isPackage && name === "package.json") {
        add(folder, name, async () => parseNpm((await read(node, NOTE_BYTES)).toString("utf8")));
      } else if ((isPython && PYTHON.has(name)) || name.endsWith(".egg-info")) {
        add(folder, name, async () => parsePython(await head(node)));
      } else if (isProgram(node) && !programs.has(node)) {
        programs.add(node);
        const part: ReadPart = async (start, length) =>
          Buffer.from(await tree.readFile(node, { start, length }));
        add(folder, name, () => readGoModules(part));
      }
    }
  }
  return found;
}

function classifyChild(inside: Inside, name: string): Inside {
  if (name === "node_modules") return "modules";
  if (inside !== "modules") return "nothing";
  return name.startsWith("@") ? "modules" : "package";
}

const PYTHON = new Set(["METADATA", "PKG-INFO"]);

const isProgram = ({ metadata, sizeBytes }: TreeNode): boolean =>
  (metadata.mode & 0o111) !== 0 && sizeBytes >= PROGRAM_BYTES;
