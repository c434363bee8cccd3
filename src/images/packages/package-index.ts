/**
 * Keeps the findings of scattered.ts up to date layer by layer, so that an image on a known base
 * neither walks through the base nor reads its files.
 */
import type { NodeTable, TreeChanges } from "../ext4/node-table.ts";
import type { Ext4Node } from "../ext4/node.ts";
import {
  MAX_FILES,
  ROOT_FOLDER,
  enterFolder,
  readSource,
  type Finding,
  type Folder,
  type PackageFiles,
  type Source,
} from "./scattered.ts";

/** Limits the size of the states. An image with more findings, or more files, is walked. */
const MAX_CHARACTERS = 16 * 1024 * 1024;

export interface IndexChanges {
  /** What this layer and the lower layers have read and found. */
  readonly totals: { files: number; characters: number };
  /** By a directory's `index` and the entry's name. An empty list removes a finding. */
  readonly findings: [key: string, finding: Finding][];
}

export class PackageIndex {
  readonly #nodes: NodeTable;
  readonly #findings = new Map<string, Finding>();
  readonly #folders = new Map<number, Folder>([[0, ROOT_FOLDER]]);
  #totals = { files: 0, characters: 0 };

  constructor(nodes: NodeTable) {
    this.#nodes = nodes;
  }

  /** Undefined if the image exceeds the limits. */
  listSources(): Source[] | undefined {
    if (isExceeded(this.#totals)) return undefined;
    return [...this.#findings.values()].map((finding) => ({
      path: "",
      packages: async () => finding,
    }));
  }

  /** Reads the files that the changes have added. */
  async update({ nodes, listNames }: TreeChanges, files: PackageFiles): Promise<IndexChanges> {
    const changes: IndexChanges = { totals: { ...this.#totals }, findings: [] };
    const { totals, findings } = changes;
    for (const directory of nodes) {
      if (directory.children === undefined) continue;
      const folder = this.#findFolder(directory);
      for (const name of new Set(listNames(directory))) {
        if (isExceeded(totals)) break;
        const index = directory.children.get(name);
        const source =
          index === undefined ? undefined : files.toSource(folder, name, this.#nodes.at(index));
        if (source === undefined && this.#findings.size === 0) continue;
        if (source !== undefined) totals.files++;
        const finding = source === undefined ? [] : await readSource(source);
        const key = `${directory.index}/${name}`;
        if (finding.length === 0 && !this.#findings.has(key)) continue;
        totals.characters += JSON.stringify(finding).length;
        findings.push([key, finding]);
      }
    }
    this.adopt(changes);
    return changes;
  }

  adopt({ totals, findings }: IndexChanges): void {
    this.#totals = totals;
    for (const [key, finding] of findings) {
      if (finding.length === 0) this.#findings.delete(key);
      else this.#findings.set(key, finding);
    }
  }

  #findFolder(directory: Ext4Node): Folder {
    const unknown: Ext4Node[] = [];
    let at = directory;
    for (; !this.#folders.has(at.index); at = this.#nodes.at(at.parent)) unknown.push(at);
    let folder = this.#folders.get(at.index) as Folder;
    for (const { index, name } of unknown.reverse()) {
      folder = enterFolder(folder, name);
      this.#folders.set(index, folder);
    }
    return folder;
  }
}

const isExceeded = ({ files, characters }: IndexChanges["totals"]): boolean =>
  files > MAX_FILES || characters > MAX_CHARACTERS;
