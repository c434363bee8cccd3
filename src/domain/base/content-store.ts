/**
 * The port of the store that has the immutable files of sandboxes, snapshots, volumes and
 * checkpoints by their digests. Each owner of a file has a hard link in its own folder. So a
 * use begins and ends with that folder, also in a crash, and no record can contradict the disk.
 */

/** The part of the store within a folder that is a disk of its own. */
export const CONTENT_FOLDER = ".content";

export interface StoredFile {
  readonly path: string;
  /** That of its chunk manifest. */
  readonly digest: string;
  /** The size of that manifest's chunks, if it is not the usual size. */
  readonly chunkBytes?: number | undefined;
}

export interface LinkedFile extends StoredFile {
  /** Names the owner of the link in messages. */
  readonly owner: string;
}

/** The part of a file's status by which the store recognizes it. */
export interface FileIdentity {
  readonly dev: number;
  readonly ino: number;
  readonly nlink: number;
}

export interface ContentStore {
  /**
   * Stores a file that will never change, whose path then counts as a use. Never rejects: the owner
   * can use a file that is not stored, and the scrub adds it later.
   */
  add(file: StoredFile): Promise<void>;
  /** A link to the result counts as a use. The file may be damaged, or be collected before that. */
  find(digest: string): StoredFile | undefined;
  findByIdentity(file: FileIdentity): StoredFile | undefined;
  list(): readonly StoredFile[];
  /** Counts a file's links without those of the store. */
  countUses(file: FileIdentity): number;
  /** Frees the digest of a damaged file for an intact file. The owners' links stay as they are. */
  drop(digest: string): Promise<void>;
  /**
   * Removes the files that no owner links.
   * @param kept digests that stay all the same
   * @returns the bytes that have become free
   */
  collect(kept?: ReadonlySet<string>): Promise<number>;
  /** Says that uses may have ended, so that the collector runs soon. */
  noteRelease(): void;
  onRelease(listener: () => void): () => void;
  /** A file is suspect from a failed read until it is verified or repaired. */
  setSuspect(digest: string, isSuspect: boolean): void;
  isSuspect(digest: string): boolean;
  onSuspect(listener: (digest: string) => void): () => void;
}
