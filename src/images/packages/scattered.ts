/** Finds what is spread over a tree: packages of npm and Python, and programs written in Go. */
import type { InstalledPackage } from "../../domain/core.ts";
import { readableName } from "../../formats/image-error.ts";
import type { PackageNotes } from "../layers/package-notes.ts";
import type { ReadableTree, TreeNode } from "../rootfs-tree.ts";
import { parseNpm, parsePython } from "./databases.ts";
import { readGoModules } from "./go-binary.ts";

export const NOTE_BYTES = 1024 * 1024;
/** `METADATA` begins with its fields. A description of any length follows. */
const METADATA_BYTES = 16 * 1024;
/** The smallest Go program is larger. */
const PROGRAM_BYTES = 512 * 1024;
export const MAX_FILES = 50_000;
const PYTHON = new Set(["METADATA", "PKG-INFO"]);

/** A file's packages, or a text that names the file and says why it cannot be read. */
export type Finding = InstalledPackage[] | string;

export interface Source {
  readonly path: string;
  readonly packages: () => Promise<Finding>;
}

export async function readSource(source: Source): Promise<Finding> {
  try {
    return await source.packages();
  } catch (error) {
    // Messages of other errors may quote the file.
    const isOwn = error instanceof Error && error.constructor === Error;
    return `${source.path} (${isOwn ? error.message : "damaged"})`;
  }
}

/** Where npm packages can be: in a modules folder, or in one of its packages. */
type Inside = "nothing" | "modules" | "package";

export interface Folder {
  readonly path: string;
  readonly inside: Inside;
  readonly isPython: boolean;
}

export const ROOT_FOLDER: Folder = { path: "", inside: "nothing", isPython: false };

export const enterFolder = ({ path, inside }: Folder, name: string): Folder => ({
  path: `${path}/${name}`,
  inside: classifyChild(inside, name),
  isPython: name.endsWith(".dist-info") || name.endsWith(".egg-info"),
});

function classifyChild(inside: Inside, name: string): Inside {
  if (name === "node_modules") return "modules";
  if (inside !== "modules") return "nothing";
  return name.startsWith("@") ? "modules" : "package";
}

const isProgram = ({ metadata, sizeBytes }: TreeNode): boolean =>
  (metadata.mode & 0o111) !== 0 && sizeBytes >= PROGRAM_BYTES;

export class PackageFiles {
  readonly #tree: ReadableTree;
  readonly #notes: Pick<PackageNotes, "find">;

  constructor(tree: ReadableTree, notes: Pick<PackageNotes, "find">) {
    this.#tree = tree;
    this.#notes = notes;
  }

  read = async (node: TreeNode, maxBytes: number): Promise<Buffer> => {
    if (node.sizeBytes > maxBytes) throw new Error(`it has ${node.sizeBytes} bytes`);
    return this.#notes.find(node) ?? Buffer.from(await this.#tree.readFile(node));
  };

  /** Returns undefined for an entry that names no packages. It runs for every entry of an image. */
  toSource(
    folder: Folder,
    name: string,
    node: TreeNode,
  ): (Source & { isProgram: boolean }) | undefined {
    if (node.kind !== "file") return undefined;
    const isNpm = folder.inside === "package" && name === "package.json";
    const isPython = (folder.isPython && PYTHON.has(name)) || name.endsWith(".egg-info");
    if (!isNpm && !isPython && !isProgram(node)) return undefined;
    const readPart = async (start: number, length: number) =>
      Buffer.from(await this.#tree.readFile(node, { start, length }));
    return {
      path: readableName(`${folder.path}/${name}`.slice(1)),
      isProgram: !isNpm && !isPython,
      packages: async () => {
        if (isNpm) return parseNpm((await this.read(node, NOTE_BYTES)).toString("utf8"));
        if (!isPython) return readGoModules(readPart);
        const head = this.#notes.find(node) ?? (await readPart(0, METADATA_BYTES));
        return parsePython(head.toString("utf8", 0, METADATA_BYTES));
      },
    };
  }

  /** Walks through the whole tree. */
  listSources(): Source[] {
    const found: Source[] = [];
    const programs = new Set<TreeNode>();
    const left = [{ directory: this.#tree.root, folder: ROOT_FOLDER }];
    for (let next = left.pop(); next !== undefined; next = left.pop()) {
      const { directory, folder } = next;
      for (const [name, node] of this.#tree.children(directory)) {
        if (node.kind === "directory")
          left.push({ directory: node, folder: enterFolder(folder, name) });
        const source = this.toSource(folder, name, node);
        if (source === undefined || (source.isProgram && programs.has(node))) continue;
        if (source.isProgram) programs.add(node);
        found.push(source);
      }
    }
    return found;
  }
}
