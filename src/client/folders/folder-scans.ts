/**
 * Notices a program that asks for a folder's files one by one, as `git status` does. The agent then
 * lists the folder, which gives the guest's kernel about 25 files in each round trip.
 */
import type { BigIntStats } from "node:fs";
import { type FileNode, listNames } from "./folder-tree.ts";
import { MAX_NOTICE_PATH, listNotice } from "./fuse-messages.ts";

const MIN_LOOKUPS = 3;
/** A larger folder takes longer to list, and so needs one more look-up for each such part of its size. */
const BYTES_PER_LOOKUP = 8_192n;
/** The agent drops a notice when too many folders wait. */
const RETRY_LOOKUPS = 500;

export class FolderScans {
  /** Counted since the folder's latest listing. */
  readonly #lookups = new WeakMap<FileNode, number>();
  readonly #notify: (notice: Buffer) => void;

  constructor(notify: (notice: Buffer) => void) {
    this.#notify = notify;
  }

  /** Notes that a file was found by its name. Takes the folder's attributes. */
  noteLookup(folder: FileNode, { size }: BigIntStats): void {
    const count = (this.#lookups.get(folder) ?? 0) + 1;
    this.#lookups.set(folder, count);
    const beyond = count - MIN_LOOKUPS - Number(size / BYTES_PER_LOOKUP);
    if (beyond < 0 || beyond % RETRY_LOOKUPS !== 0) return;
    const path = listNames(folder).join("/");
    if (path.length <= MAX_NOTICE_PATH) this.#notify(listNotice(folder.id, path));
  }

  noteListed(folder: FileNode): void {
    this.#lookups.delete(folder);
  }
}
