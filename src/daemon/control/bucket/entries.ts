/** Reads and writes the entries by which clusters say what they keep in the bucket. */
import PQueue from "p-queue";
import { allEnded } from "../../../domain/index.ts";
import { forAll, ignoreDamage } from "./encrypted-bucket.ts";
import {
  ENTRIES,
  UPLOADS,
  entrySchema,
  folderOf,
  type BucketEntry,
  type EntryKey,
} from "./layout.ts";
import { Listing } from "./listing.ts";
import { uploadFile, type LocalFile, type UploadDeps } from "./upload-file.ts";

/** A durable pause waits for several small files. */
const PARALLEL_FILES = 4;

export interface EntriesDeps extends UploadDeps {
  /** The id of this cluster's folder of entries. @throws AppError no_quorum */
  readonly ownFolder: () => Promise<string>;
}

export class Entries {
  /** The entries of all clusters. */
  readonly listing: Listing;
  readonly #deps: EntriesDeps;
  /** By name. The files of an entry never change. */
  readonly #read = new Map<string, BucketEntry>();
  #folders = new Set<string>();

  constructor(deps: EntriesDeps) {
    this.#deps = deps;
    this.listing = new Listing(deps.bucket, ENTRIES);
  }

  /** Lists the entries before the files, so that no file of a listed entry seems to be missing. */
  async refresh(): Promise<void> {
    await this.listing.refresh();
    await this.#deps.files.listing.refresh();
    this.#folders = new Set(this.listing.all().map(folderOf));
    for (const name of this.#read.keys()) if (!this.listing.has(name)) this.#read.delete(name);
  }

  /** Call it only when the bucket has accepted the key, or to look the name up in the listing. */
  nameOf(folder: string, key: EntryKey): string {
    return this.#prefixOf(folder, key) + this.#hide(`${key.subject}/${key.version}`);
  }

  /** @throws AppError bucket_unavailable, artifact_corrupt, upgrade_incomplete */
  async read(name: string): Promise<BucketEntry | undefined> {
    const entry = this.#read.get(name) ?? (await this.#deps.bucket.getJson(name, entrySchema));
    if (entry !== undefined) this.#read.set(name, entry);
    return entry;
  }

  /** Leaves out those that are gone. @throws as `read` */
  async readAll(names: readonly string[]): Promise<BucketEntry[]> {
    const found = await forAll(names, (name) => this.read(name));
    return found.filter((entry) => entry !== undefined);
  }

  /** Searches the listed entries of all clusters. */
  async find(key: EntryKey): Promise<BucketEntry | undefined> {
    const name = this.findName(key);
    return name === undefined ? undefined : this.read(name);
  }

  findName(key: EntryKey): string | undefined {
    return [...this.#folders].map((folder) => this.nameOf(folder, key)).find(this.listing.has);
  }

  /** Returns this cluster's versions of a subject, by the bucket's present state. */
  async listVersions(key: Omit<EntryKey, "version">): Promise<BucketEntry[]> {
    const { bucket, ownFolder } = this.#deps;
    await bucket.connect();
    const names = await bucket.list(this.#prefixOf(await ownFolder(), key));
    for (const name of names) this.listing.note(name, true);
    return this.readAll(names);
  }

  /**
   * Reports whether the listings have this cluster's entry, and its files intact.
   * @param digests the entry's files, if the caller knows them; this saves a request
   */
  async isStored(key: EntryKey, digests?: readonly string[]): Promise<boolean> {
    const { files, ownFolder } = this.#deps;
    const name = this.nameOf(await ownFolder(), key);
    if (!this.listing.has(name)) return false;
    const named = digests ?? (await this.read(name).catch(ignoreDamage))?.digests;
    return named?.every((digest) => files.isIntact(digest)) === true;
  }

  /** Uploads the files that the bucket lacks, then the entry. @throws as `uploadFile` */
  async write(
    { kind, subject, version, details }: EntryKey & Pick<BucketEntry, "details">,
    files: readonly LocalFile[],
    signal: AbortSignal,
  ): Promise<void> {
    const { bucket, ownFolder } = this.#deps;
    const folder = await ownFolder();
    const digests = [...new Set(files.map(({ digest }) => digest))];
    const similar = files.flatMap((file) => file.similar);
    const upload = `${UPLOADS}${folder}/${bucket.randomName()}`;
    await bucket.putJson(upload, { format: 1, digests: [...new Set([...digests, ...similar])] });
    try {
      const queue = new PQueue({ concurrency: PARALLEL_FILES });
      const distinct = new Map(files.map((file) => [file.digest, file])).values();
      await allEnded(
        [...distinct].map((file) => queue.add(() => uploadFile(this.#deps, file, signal))),
      );
      signal.throwIfAborted();
      const entry: BucketEntry = { format: 1, kind, subject, version, digests, details };
      const name = this.nameOf(folder, entry);
      await bucket.putJson(name, entry);
      this.#read.set(name, entry);
      this.#folders.add(folder);
      this.listing.note(name, true);
    } finally {
      // Otherwise the collector removes it.
      if (bucket.isUp) await bucket.remove(upload).catch(() => undefined);
    }
  }

  async remove(name: string): Promise<void> {
    await this.#deps.bucket.remove(name);
    this.listing.note(name, false);
  }

  #hide = (text: string): string => this.#deps.bucket.key?.hide(text) ?? "";

  #prefixOf(folder: string, { kind, subject }: Omit<EntryKey, "version">): string {
    return `${ENTRIES}${folder}/${this.#hide(`${kind}/${subject}`)}.`;
  }
}
