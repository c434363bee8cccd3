/**
 * Reads and changes the disks of a node: those of sandboxes, snapshots and volumes. A change holds
 * the disk's lock, and removes no file while a reader may still open it. Hashing and copying happen
 * outside of that lock, so that they delay no start.
 */
import assert from "node:assert/strict";
import { readFile, rm } from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  allEnded,
  noneIfMissing,
  readingFile,
  type ContentStore,
  type FileIdentity,
  type Random,
  type StoredFile,
} from "../../domain/index.ts";
import { replaceFile } from "../../system/durable.ts";
import { readStatus } from "../../system/files/small-reads.ts";
import { bootMark, isAlive, type ProcessId } from "../../system/processes/process-id.ts";
import {
  OVERLAYS,
  WRITER,
  commitDisk,
  isFlatFile,
  isLayer,
  isOverlay,
  listLayers,
  readDisk,
  removeDiskFolder,
  removeUnlisted,
  toLayerEntry,
  type Disk,
  type DiskEntry,
  type DiskLocation,
} from "./disk-folder.ts";
import { FileReader } from "./file-reader.ts";
import { DamagedLayer, parseLayerName, readLayerManifest, type DiskIo } from "./layer-file.ts";
import type { DiskMacs } from "./layer-macs.ts";
import { MAC_KEY_BYTES } from "./mac-file.ts";
import { mergeToLayer } from "./merge-files.ts";
import { sealOverlay } from "./seal-overlay.ts";
import type { SharedLocks } from "./shared-locks.ts";

/** Layers whose check is remembered. */
const MAX_CHECKED = 16_384;
/** Most saves seal only a few clusters, which are not worth a second file. */
const MIN_BYTES_FOR_MACS = 1_048_576;

/** What disks need of the content store, which may be in another thread. */
export interface DiskContent extends Pick<
  ContentStore,
  "add" | "drop" | "countUses" | "noteRelease" | "setSuspect" | "isSuspect"
> {
  find(digest: string): StoredFile | undefined | Promise<StoredFile | undefined>;
  findByIdentity(file: FileIdentity): StoredFile | undefined | Promise<StoredFile | undefined>;
}

export interface DiskDeps extends DiskIo {
  readonly content: DiskContent;
  /** Absent where no guests run. */
  readonly macs?: DiskMacs | undefined;
  readonly locks: SharedLocks;
  readonly random: Random;
}

export interface SealOptions {
  readonly signal?: AbortSignal | undefined;
  /** The caller knows that a VM writes to the topmost file, and to no other. */
  readonly isWritten?: boolean;
  /** Leaves flat files, whose conversion needs space for a copy. */
  readonly keepsFlatFiles?: boolean;
}

/** A disk whose files stay until `release`. */
export interface OpenedDisk extends Disk {
  readonly release: () => void;
}

const writerSchema = z.object({ pid: z.int(), startTicks: z.string(), boot: z.string() });

/** The keys of a disk's locks and users. */
const KEY = {
  change: (dir: string) => `change ${dir}`,
  /** Also by the name of an overlay, which two folders have while a stopped disk boots. */
  seal: (dirOrName: string) => `seal ${dirOrName}`,
  read: (dir: string) => `read ${dir}`,
  write: (dir: string) => `write ${dir}`,
};

export class LayeredDisks {
  readonly deps: DiskDeps;
  /** The versions of files whose hashes and header were found intact. */
  readonly #checked = new Set<string>();

  constructor(deps: DiskDeps) {
    this.deps = deps;
  }

  newId = (): string => Buffer.from(this.deps.random.bytes(10)).toString("hex");

  /** Puts a new overlay on the disk. Its file is created when the disk is written. */
  async withOverlay({ sizeBytes, files }: Disk): Promise<Disk> {
    const overlay = {
      path: "",
      kind: "overlay",
      name: join(OVERLAYS, this.newId()),
      boot: await bootMark(),
    } as const;
    return { sizeBytes, files: [overlay, ...files] };
  }

  /** The caller must not change the disk before it has released the result. @throws DamagedFile */
  open(location: DiskLocation): OpenedDisk {
    // Comes first, so that a change in another thread either waits for this reader or precedes it.
    const release = this.deps.locks.use(KEY.read(location.dir));
    try {
      return { ...readDisk(location), release };
    } catch (error) {
      release();
      throw error;
    }
  }

  /** Runs work on the disk's files. The scrub learns of a layer that turns out to be damaged. */
  async read<T>(location: DiskLocation, work: (disk: Disk) => T | Promise<T>): Promise<T> {
    const { release, ...disk } = this.open(location);
    try {
      return await work(disk);
    } catch (error) {
      if (error instanceof DamagedLayer) this.deps.content.setSuspect(error.digest, true);
      throw error;
    } finally {
      release();
    }
  }

  /**
   * Checks headers, sizes, and the hashes against which the chunks of layers will be verified.
   * @param options.mayBeCut flat files may have lost their last writes; only overlays have a `boot`
   * @throws DamagedFile
   */
  check(location: DiskLocation, { mayBeCut = false } = {}): Promise<void> {
    return this.read(location, async ({ files, sizeBytes }) => {
      await allEnded(
        files.map((file) => this.checkFile(file, sizeBytes, mayBeCut && isFlatFile(file))),
      );
    });
  }

  /** Like `check`, for one file of a disk with that size. @throws DamagedFile */
  async checkFile(file: DiskEntry, sizeBytes: number, mayBeCut = false): Promise<void> {
    const { path, name, boot } = file;
    if (!isLayer(file)) {
      const isWhole = !mayBeCut && (boot === undefined || boot === (await bootMark()));
      return FileReader.withOne(this.deps, file, sizeBytes, (reader) =>
        isWhole ? reader.assertWhole() : undefined,
      );
    }
    const { ino, size, mtimeNs } = await readingFile(path, readStatus);
    const version = [name, ino, size, mtimeNs].join();
    if (this.#checked.has(version)) return;
    const found = await FileReader.withOne(this.deps, file, sizeBytes, () =>
      readLayerManifest(this.deps, path),
    );
    if (found?.digest !== parseLayerName(name)) throw new DamagedLayer(path);
    if (this.#checked.size >= MAX_CHECKED) this.#checked.clear();
    this.#checked.add(version);
    this.#requestMacs(file);
  }

  #requestMacs({ path, name, bytes = 0, macs }: DiskEntry): void {
    if (bytes >= MIN_BYTES_FOR_MACS)
      this.deps.macs?.request({ path, digest: parseLayerName(name) }, macs);
  }

  /** Changes the disk in one durable step. `change` returns undefined to leave it as it is. */
  update(
    location: DiskLocation,
    change: (disk: Disk) => Disk | undefined | Promise<Disk | undefined>,
  ): Promise<Disk> {
    return this.#withLock(location.dir, async () =>
      this.#commit(location, await change(readDisk(location))),
    );
  }

  /** Creates the disk, or replaces it even if it is damaged. @throws AppError volume_busy */
  replace(location: DiskLocation, disk: Disk): Promise<Disk> {
    return this.#withLock(location.dir, async () => {
      await this.#assertNoWriter(location);
      return this.#commit(location, disk);
    });
  }

  remove({ dir, flatFiles }: DiskLocation): Promise<void> {
    return this.#withLock(dir, async () => {
      // These go first, or they would be taken for the disk's present content.
      for (const { path } of flatFiles) await rm(path, { recursive: true, force: true });
      await removeDiskFolder(dir);
      this.deps.content.noteRelease();
    });
  }

  #withLock<T>(dir: string, work: () => Promise<T>): Promise<T> {
    return this.deps.locks.run(KEY.change(dir), work);
  }

  async #commit(location: DiskLocation, disk: Disk | undefined): Promise<Disk> {
    const { content, locks } = this.deps;
    try {
      if (disk !== undefined) await commitDisk(location.dir, disk);
    } finally {
      await locks.awaitUsers(KEY.read(location.dir));
      // The next change removes what is left.
      await removeUnlisted(location).catch(() => undefined);
    }
    const committed = readDisk(location);
    if (disk === undefined) return committed;
    await Promise.all(listLayers(committed).map((layer) => content.add(layer)));
    for (const layer of disk.files.filter(isLayer)) {
      const path = join(location.dir, layer.name);
      if (layer.path !== path) this.#requestMacs({ ...layer, path });
    }
    content.noteRelease();
    return committed;
  }

  /**
   * Gives a volume a new overlay for a VM that is about to start. `noteWriter` must precede the
   * release. No overlay serves two VMs, because a killed QEMU leaves wrong reference counts.
   * @throws AppError volume_busy
   */
  openToWrite(location: DiskLocation): Promise<OpenedDisk> {
    return this.#withLock(location.dir, async () => {
      await this.#assertNoWriter(location);
      await this.#commit(location, await this.withOverlay(readDisk(location)));
      const disk = this.open(location);
      const endWrite = this.deps.locks.use(KEY.write(location.dir));
      const release = (): void => {
        endWrite();
        disk.release();
      };
      return { ...disk, release };
    });
  }

  /** Not flushed, because no process outlives a power cut. */
  async noteWriter({ dir }: DiskLocation, process: ProcessId): Promise<void> {
    const text = JSON.stringify({ ...process, boot: await bootMark() });
    await replaceFile(join(dir, WRITER), text, {
      mode: 0o600,
      flush: "none",
      scratch: join(dir, `.${WRITER}`),
    });
  }

  /** Returns the pid of the VM that writes to a volume, or 0 while that VM starts. */
  async findWriter({ dir }: DiskLocation): Promise<number | undefined> {
    if (await this.deps.locks.isUsed(KEY.write(dir))) return 0;
    const text = await readFile(join(dir, WRITER), "utf8").catch(noneIfMissing);
    const writer = parseWriter(String(text));
    return writer?.boot === (await bootMark()) && (await isAlive(writer)) ? writer.pid : undefined;
  }

  async #assertNoWriter(location: DiskLocation): Promise<void> {
    if ((await this.findWriter(location)) === undefined) return;
    throw new AppError("volume_busy", "a sandbox is writing to the volume: try again");
  }

  /**
   * Turns the disk's files into layers, and drops empty overlays. The content stays as it is, also
   * after a failure.
   * @throws DamagedFile, AppError volume_busy, errors of the disk, or the signal's reason
   */
  seal(location: DiskLocation, options: SealOptions = {}): Promise<void> {
    const seal = () => this.#seal(location, options);
    return this.deps.locks.run(KEY.seal(location.dir), seal, options.signal);
  }

  async #seal(
    location: DiskLocation,
    { signal, isWritten = false, keepsFlatFiles = false }: SealOptions,
  ) {
    const { sizeBytes, files } = await this.#withLock(location.dir, async () => {
      if (!isWritten) await this.#assertNoWriter(location);
      return readDisk(location);
    });
    const closed = files.slice(Number(isWritten));
    await this.#sealFiles(location, { sizeBytes, files: closed }, { signal, keepsFlatFiles });
  }

  async #sealFiles(
    location: DiskLocation,
    { sizeBytes, files: closed }: Disk,
    { signal, keepsFlatFiles = false }: SealOptions,
  ) {
    /** By name: what takes a file's place. */
    const results = new Map<string, DiskEntry[]>();
    for (const file of closed.filter(isOverlay)) {
      await this.checkFile(file, sizeBytes);
      const key = this.deps.random.bytes(MAC_KEY_BYTES);
      const layer = await this.deps.locks.run(KEY.seal(file.name), () =>
        sealOverlay(this.deps, file, sizeBytes, { signal, macKey: key }),
      );
      const macs = layer?.macs && { key, macs: layer.macs };
      results.set(
        file.name,
        layer === undefined ? [] : [{ ...toLayerEntry(file.path, layer), macs }],
      );
    }
    const flat = keepsFlatFiles ? [] : closed.filter(isFlatFile);
    const scratch = `${location.dir}.converted`;
    try {
      if (flat.length > 0) {
        await rm(scratch, { force: true });
        const layer = await mergeToLayer(
          this.deps,
          { files: flat, sizeBytes, salt: this.newId(), signal },
          scratch,
        );
        for (const [at, { name }] of flat.entries())
          results.set(name, at === 0 ? [toLayerEntry(scratch, layer)] : []);
      }
      if (results.size === 0) return;
      await this.update(location, (now) => ({
        sizeBytes: now.sizeBytes,
        files: now.files.flatMap((file) => results.get(file.name) ?? file),
      }));
    } finally {
      if (flat.length > 0) await rm(scratch, { force: true });
    }
  }

  /** Runs work while no thread seals the disk, or the overlay with that name in any folder. */
  withoutSealing<T>(
    { dir }: DiskLocation,
    name: string,
    work: () => Promise<T>,
    signal?: AbortSignal,
  ): Promise<T> {
    const { locks } = this.deps;
    return locks.run(KEY.seal(dir), () => locks.run(KEY.seal(name), work, signal), signal);
  }

  /** Like `read`, for the disk as of its last `seal`. Awaits or completes the trim of a layer. */
  async readSealed<T>(location: DiskLocation, work: (disk: Disk) => Promise<T>): Promise<T> {
    for (;;) {
      const done = await this.read(location, async (disk) =>
        listTrimmed(disk).length > 0 ? undefined : { result: await work(toSealedPart(disk)) },
      );
      if (done !== undefined) return done.result;
      await this.deps.locks.run(KEY.seal(location.dir), async () => {
        const disk = readDisk(location);
        await this.#sealFiles(location, { ...disk, files: listTrimmed(disk) }, {});
      });
    }
  }

  /** Gives `to` the disk's content as of its last `seal`, in one durable step. Copies no data. */
  async copySealed(from: DiskLocation, to: DiskLocation): Promise<void> {
    await this.readSealed(from, (disk) => this.replace(to, disk));
  }
}

/** Lists the overlays below a layer. They are layers whose trim has begun. */
function listTrimmed({ files }: Disk): DiskEntry[] {
  const top = files.findIndex(isLayer);
  return top < 0 ? [] : files.slice(top).filter(isOverlay);
}

/**
 * Returns a disk that was just sealed, without the overlays that have been put on it since. The
 * caller holds the lock of the disk's sandbox, which a trim needs too; others use `readSealed`.
 */
export function toSealedPart(disk: Disk): Disk {
  assert(listTrimmed(disk).length === 0, "a layer of the disk is being trimmed");
  const files = disk.files.filter(isLayer).map((file) => ({ ...file, isInherited: undefined }));
  return { sizeBytes: disk.sizeBytes, files };
}

/** A power cut may leave anything in the file. */
function parseWriter(text: string) {
  try {
    return writerSchema.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
