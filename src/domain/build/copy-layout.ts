/**
 * Orders the entries of a copy so that a plain tar program gives the result of a container engine:
 * the last entry of a name wins, hard links keep their data, and folders keep their times. Pure.
 */
import { cleanName, type ArchiveEntry } from "./copy-plan.ts";
import { parentPath } from "./copy-sources.ts";

interface Placement {
  /** Position in the archive. */
  readonly index: number;
  /** Position of the entry with the data, which differs for a hard link. */
  readonly dataIndex: number;
  readonly kind: ArchiveEntry["kind"];
}

export class CopyLayout {
  /** For each reading of the archive, the new names of its entries by position. */
  readonly passes: Map<number, string>[] = [];
  /** Created after all passes. */
  readonly hardLinks: { readonly name: string; readonly to: string }[] = [];
  /** By new name, in the order of the archive. */
  readonly placements = new Map<string, Placement>();
  /** Position of the data behind each name of the archive, so far. */
  readonly #dataIndexes = new Map<string, number>();
  /** The first new name of each file. */
  readonly #firstNames = new Map<number, string>();

  /**
   * Adds the next entry of the archive.
   * @param targets its new names; none if it is left out
   * @throws Error for a hard link to a file that the archive lacks
   */
  add({ name, kind, linkName }: ArchiveEntry, index: number, targets: readonly string[]): void {
    const isLink = kind === "hardlink";
    const dataIndex = isLink ? this.#dataIndexes.get(cleanName(linkName) ?? "") : index;
    if (dataIndex === undefined) {
      if (targets.length === 0) return;
      throw new Error(`${name} is a hard link to ${linkName}, which is not in the archive`);
    }
    if (kind !== "directory") this.#dataIndexes.set(cleanName(name) ?? "/", dataIndex);
    for (const target of targets) {
      this.placements.delete(target);
      this.placements.set(target, { index, dataIndex, kind });
    }
  }

  /** Assigns a placement to a pass. Call it for each placement, after all entries are added. */
  schedule(name: string, { index, dataIndex, kind }: Placement): void {
    // tar creates some links only at its end, so what lies behind a link needs a later pass.
    let pass = 0;
    for (let above = parentPath(name); above !== ""; above = parentPath(above)) {
      const placed = this.placements.get(above);
      if (placed === undefined || placed.kind === "directory") continue;
      if (placed.index > index) return void this.placements.delete(name);
      pass = 1;
    }
    const firstName = this.#firstNames.get(dataIndex);
    if (kind === "hardlink" && firstName !== undefined) {
      return void this.hardLinks.push({ name, to: firstName });
    }
    if (firstName === undefined && kind !== "directory") this.#firstNames.set(dataIndex, name);
    while (this.passes[pass]?.has(dataIndex) === true) pass++;
    while (this.passes.length <= pass) this.passes.push(new Map());
    this.passes[pass]?.set(dataIndex, name);
  }
}
