/**
 * This host's base snapshots: guests that were saved without a root disk, one for each class of
 * largest size. Any image can be restored on a base, so it needs no boot and no memory file of its
 * own. Snapshots and sandboxes hold hard links to a base's files, so removing a base harms none.
 */
import { hash } from "node:crypto";
import { chmod, link, rm, stat, truncate, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import {
  type ComponentVersions,
  type DriverSnapshot,
  type GuestSize,
  type GuestSpec,
  type WithSpace,
  MAX_GUEST_SIZE,
  MIN_GUEST_MEMORY_MIB,
  explainFailure,
  fitsSize,
  isNoFile,
  needsOwnBoot,
  toGuestSize,
  toMachineKey,
  untilAborted,
} from "../../../domain/index.ts";
import { makeFolders } from "../../../system/durable.ts";
import { readStatus } from "../../../system/files/small-reads.ts";
import {
  DISK_INDEX,
  type Disk,
  type DiskLocation,
  createDiskFolder,
} from "../../disk/disk-folder.ts";
import { toSealedPart } from "../../disk/layered-disks.ts";
import { agentVersion } from "../../guest/guest-agent.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { assertKernelFits } from "../../guest/kernel-memory.ts";
import { MEMORY_FILES } from "../../memory/saved-memory.ts";
import { findProblem } from "../folders/data-paths.ts";
import { exists, foldersIn } from "../folders/sandbox-folders.ts";
import { resetFolder, roundTiming, workFolder } from "../folders/snapshot-folders.ts";
import { snapshotDisk } from "../folders/vm-folder.ts";
import { DEFAULT_DRIVES, countDrives } from "../guests/drive-count.ts";
import { countBlocks, maxSize, onlineSize } from "../guests/machine-size.ts";
import { publishSnapshot, readIntactSnapshot, readSnapshot } from "../folders/snapshot-record.ts";
import { bootTemplate, readDiskSize } from "../snapshots/template-boot.ts";
import type { RestoreDeps, SnapshotRecord } from "../hypervisor.ts";
import { withBootSpace } from "./boot-space.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import { assertBootsBase } from "../../old-guests/index.ts";

export interface SizeClass {
  readonly max: GuestSize;
  /** The memory that is online in the base, and the least that its sandboxes have. */
  readonly bootMib: number;
  /** The machine has drives for at least this many volumes. */
  readonly volumeCount?: number | undefined;
}

/** Small machines first: QEMU keeps a thread and tables also for what is offline. */
const MAX_SIZES: readonly GuestSize[] = [
  { cpus: 4, memoryMib: 4_096 },
  { cpus: 16, memoryMib: 16_384 },
  MAX_GUEST_SIZE,
];

/**
 * Bringing memory online takes time, and takes 1.6 % of its size from the host for each sandbox.
 * Sandboxes of the default size or more therefore get a base snapshot with this much memory online.
 */
const DEFAULT_BOOT_MIB = 2_048;

/** Finds the smallest class for a sandbox that starts with `size`, and may grow to `wanted`. */
export function findSizeClass(
  size: GuestSize,
  wanted: GuestSize,
  volumeCount?: number,
): SizeClass | undefined {
  const max = MAX_SIZES.find((size) => fitsSize(wanted, size));
  if (max === undefined) return undefined;
  const isLarge = countBlocks(size.memoryMib) >= countBlocks(DEFAULT_BOOT_MIB);
  // The kernel keeps tables for each possible processor.
  const least = max === MAX_GUEST_SIZE ? 2 * MIN_GUEST_MEMORY_MIB : MIN_GUEST_MEMORY_MIB;
  return { max, bootMib: isLarge ? DEFAULT_BOOT_MIB : least, volumeCount };
}

/**
 * Finds the class in which a template's sandboxes can double their size. Undefined for a template
 * that needs a boot of its own, so that its sandboxes are ready at once.
 */
export function findTemplateClass(guest: GuestSpec): SizeClass | undefined {
  if (needsOwnBoot(guest)) return undefined;
  const size = toGuestSize(guest);
  const doubled = { cpus: size.cpus * 2, memoryMib: size.memoryMib * 2 };
  return findSizeClass(size, doubled) ?? findSizeClass(size, size);
}

/** Raises the memory of a class that is too small for the node's kernel. */
function fitKernel(sizeClass: SizeClass, { record }: GuestAssets): SizeClass {
  return { ...sizeClass, bootMib: Math.max(sizeClass.bootMib, record.min_memory_mib) };
}

/** A base to which nothing links is kept for this long, because another costs a boot. */
const UNUSED_MS = 60 * 60_000;
/** Stands in for the root filesystem during the boot. */
const PLACEHOLDER = { name: "placeholder", bytes: 4_096 } as const;

function toPrefix({ max, bootMib, volumeCount }: SizeClass): string {
  const drives = countDrives(volumeCount);
  const size = `cpus${max.cpus}-mib${bootMib}to${max.memoryMib}-`;
  return drives === DEFAULT_DRIVES ? size : `${size}drives${drives}-`;
}

export const toBaseGuest = ({ bootMib }: Pick<SizeClass, "bootMib">): GuestSpec => ({
  command: [],
  args: [],
  env: [],
  workingDir: "/",
  // Most templates have two processors, so their starts need not change the number.
  cpuMillis: 2_000,
  memoryMib: bootMib,
  exposedPorts: [],
});

export interface BaseDeps extends Omit<RestoreDeps, "launcher"> {
  /** Exclusive folder, on the file system of the sandboxes. */
  readonly dir: string;
  readonly closing: AbortSignal;
  readonly queues: WorkQueues;
}

export interface ImageOnBase {
  readonly templateId: string;
  readonly rootfsPath: string;
  readonly sizeClass: SizeClass;
  /** What the image is to start with. */
  readonly memoryMib: number;
  readonly architecture: string;
  /** What was written over the image before. The snapshot gets links to its files. */
  readonly disk?: DiskLocation;
  /** A VM goes on writing to `disk`, so only its sealed layers are taken. */
  readonly isWritten?: boolean;
  /** The new snapshot's folder. */
  readonly dir: string;
}

interface LinkOptions {
  readonly signal: AbortSignal;
  readonly onStep?: (step: string) => void;
  /** The field is required, because any link may first have to boot the base snapshot. */
  readonly withSpace: WithSpace | undefined;
}

/** What a base depends on, as it is now. */
interface Current extends Pick<RestoreDeps, "launcher"> {
  readonly assets: GuestAssets;
  readonly versions: ComponentVersions;
  /** End of the names of the bases for these versions. */
  readonly suffix: string;
}

const ignore = (): void => undefined;

export class BaseSnapshots {
  readonly #deps: BaseDeps;
  /** Checks and boots under way, by the base's name. All callers share them. */
  readonly #preparing = new Map<string, Promise<DriverSnapshot>>();
  readonly #collection: WorkQueue;

  constructor(deps: BaseDeps) {
    this.#deps = deps;
    this.#collection = deps.queues.start({
      name: "unused-bases",
      retry: RETRY.rebuild,
      run: () => deps.hypervisor.layeredDisks.deps.locks.run(deps.dir, () => this.#removeUnused()),
    });
  }

  isBase = ({ dir }: DriverSnapshot): boolean => dirname(dir) === this.#deps.dir;

  /**
   * Boots the base of the preferred architecture if this host lacks it. @throws AppError as `link`
   */
  async prepare(
    wanted: SizeClass,
    beforeBoot: () => Promise<unknown>,
  ): Promise<{ base: DriverSnapshot; bootMib: number }> {
    const current = await this.#current();
    const sizeClass = fitKernel(wanted, current.assets);
    const dir = join(this.#deps.dir, toPrefix(sizeClass) + current.suffix);
    if (!(await this.#use(() => exists(dir)))) await beforeBoot();
    const base = await this.#prepare(sizeClass, current, ignore);
    return { base, bootMib: sizeClass.bootMib };
  }

  /** No thread removes a base while the work runs. */
  async #use<T>(work: () => Promise<T>): Promise<T> {
    const { dir, hypervisor } = this.#deps;
    const { locks } = hypervisor.layeredDisks.deps;
    const release = await locks.run(dir, async () => locks.use(dir));
    return work().finally(release);
  }

  /** Finds the base that a snapshot has links to. Undefined for one that came from another host. */
  async findLinked(
    snapshot: DriverSnapshot,
    { machine }: SnapshotRecord,
  ): Promise<DriverSnapshot | undefined> {
    const prefix = toPrefix({ max: maxSize(machine), bootMib: onlineSize(machine).memoryMib });
    const identify = async (dir: string) => {
      const { dev, ino } = await readStatus(join(dir, MEMORY_FILES.full));
      return `${dev} ${ino}`;
    };
    const wanted = await identify(snapshot.dir);
    for (const name of await foldersIn(this.#deps.dir)) {
      const dir = join(this.#deps.dir, name);
      if (name.startsWith(prefix) && (await identify(dir).catch(ignore)) === wanted)
        return { ...snapshot, templateId: "base", dir };
    }
    return undefined;
  }

  /**
   * Makes a snapshot of an image that has not started yet. Boots the base if this host lacks it.
   * @throws AppError size_unavailable when this host's guest cannot be a base; guest_boot_failed,
   *   guest_assets_missing, snapshot_failed, driver_unavailable
   */
  async link(
    image: ImageOnBase,
    { signal, onStep = ignore, withSpace }: LinkOptions,
  ): Promise<DriverSnapshot> {
    const { clock } = this.#deps;
    const began = clock.monotonic();
    const link = async () => {
      const diskBytes = await readDiskSize(image.rootfsPath);
      const current = await untilAborted(this.#current(image.architecture), signal);
      assertKernelFits(current.assets.record, image.memoryMib);
      const base = await this.#provide(image.sizeClass, current, { signal, onStep, withSpace });
      const bytes = await withBootSpace(withSpace, { disk: image.disk }, () =>
        this.#publish(base, image, diskBytes, signal),
      );
      const timings = { base_ms: roundTiming(clock.monotonic() - began) };
      return { ...base, templateId: image.templateId, dir: image.dir, bytes, timings };
    };
    return this.#use(link).finally(() => this.#collectLater());
  }

  /** Boots a base if this host lacks it, and keeps it as if it was just used. @throws as `link` */
  keep(sizeClass: SizeClass, architecture: string, options: LinkOptions): Promise<void> {
    const keep = async () => {
      const { dir } = await this.#provide(sizeClass, await this.#current(architecture), options);
      const path = join(dir, MEMORY_FILES.full);
      // This sets the time that `#removeUnused` reads, and not the one by which digests are cached.
      await chmod(path, (await stat(path)).mode);
    };
    return this.#use(keep).finally(() => this.#collectLater());
  }

  async #provide(
    wanted: SizeClass,
    current: Current,
    { signal, onStep = ignore, withSpace }: LinkOptions,
  ): Promise<DriverSnapshot> {
    const sizeClass = fitKernel(wanted, current.assets);
    const dir = join(this.#deps.dir, toPrefix(sizeClass) + current.suffix);
    const isMissing = withSpace !== undefined && !(await exists(dir));
    const boots = { memoryMib: sizeClass.bootMib, isIdle: true };
    return withBootSpace(withSpace, isMissing ? { boots } : {}, () =>
      untilAborted(this.#prepare(sizeClass, current, onStep), signal),
    );
  }

  /** @returns the bytes that only the new snapshot takes */
  async #publish(
    base: DriverSnapshot,
    { dir, rootfsPath, disk, isWritten = false }: ImageOnBase,
    diskBytes: number,
    signal: AbortSignal,
  ) {
    const { format, layeredDisks } = this.#deps.hypervisor;
    const work = workFolder(dir);
    await resetFolder(work);
    try {
      for (const name of format.stateFiles) await link(join(base.dir, name), join(work, name));
      const createDisk = ({ files }: Pick<Disk, "files">) =>
        createDiskFolder(snapshotDisk(work).dir, { sizeBytes: diskBytes, files });
      await (disk === undefined
        ? createDisk({ files: [] })
        : layeredDisks.read(disk, (all) => createDisk(isWritten ? toSealedPart(all) : all)));
      await layeredDisks.seal(snapshotDisk(work), { signal });
      const { machine } = await readSnapshot(base);
      await publishSnapshot(this.#deps.hypervisor, work, dir, {
        machine,
        diskBytes,
        rootfsPath,
        awaitsImage: true,
      });
      return (await stat(join(snapshotDisk(dir).dir, DISK_INDEX))).blocks * 512;
    } catch (cause) {
      await rm(work, { recursive: true, force: true });
      throw explainFailure("snapshot_failed", "the base snapshot could not be linked", cause);
    }
  }

  async #current(architecture?: string): Promise<Current> {
    const { hypervisor } = this.#deps;
    const launcher = await hypervisor.launcher();
    const assets = await hypervisor.assets(architecture);
    assertBootsBase(assets, agentVersion(assets.record.architecture));
    const versions = launcher.bootVersions(assets);
    const inputs = JSON.stringify([
      assets.versions,
      toMachineKey(versions.extra),
      assets.record.files,
    ]);
    return { launcher, assets, versions, suffix: hash("sha256", inputs).slice(0, 16) };
  }

  #prepare(sizeClass: SizeClass, current: Current, onStep: (step: string) => void) {
    const name = toPrefix(sizeClass) + current.suffix;
    const { dir, hypervisor, closing } = this.#deps;
    const { locks } = hypervisor.layeredDisks.deps;
    const findOrBoot = () => this.#findOrBoot(name, sizeClass, current, onStep);
    // The boot goes on when its callers have left, and another thread may need the same base.
    const preparing =
      this.#preparing.get(name) ??
      this.#use(() => locks.run(join(dir, name), findOrBoot, closing)).finally(() =>
        this.#preparing.delete(name),
      );
    this.#preparing.set(name, preparing);
    return preparing;
  }

  async #findOrBoot(
    name: string,
    sizeClass: SizeClass,
    { launcher, assets, versions }: Current,
    onStep: (step: string) => void,
  ): Promise<DriverSnapshot> {
    const { hypervisor, log, closing: signal } = this.#deps;
    const dir = join(this.#deps.dir, name);
    const found = {
      templateId: "base",
      driver: hypervisor.format.driver,
      dir,
      versions,
      bytes: 0,
      timings: {},
    };
    const { format } = hypervisor;
    const problem = await findProblem(
      readIntactSnapshot(format, dir).then(() => format.assertHeaders(dir)),
    );
    if (problem === undefined) return found;
    // Replacing a base snapshot loses nothing: it has no user's data, and its users have their own
    // links.
    if (await exists(dir)) log.warn("a base snapshot is damaged, and is made again", { problem });
    onStep("booting this node's base snapshot, which later images share");
    const rootfsPath = join(this.#deps.dir, PLACEHOLDER.name);
    await makeFolders(this.#deps.dir, 0o700);
    // Never emptied: the base of another class may be booting from it.
    await writeFile(rootfsPath, "", { flag: "a", mode: 0o600 });
    await truncate(rootfsPath, PLACEHOLDER.bytes);
    const booted = await bootTemplate({
      ...this.#deps,
      launcher,
      assets,
      signal,
      templateId: found.templateId,
      rootfsPath,
      dir,
      onLog: ignore,
      onStep: ignore,
      guest: toBaseGuest(sizeClass),
      maxSize: sizeClass.max,
      volumeCount: sizeClass.volumeCount,
      isBase: true,
    });
    log.info("a base snapshot was made", { name, bytes: booted.bytes, ...booted.timings });
    return booted;
  }

  /**
   * Removes the bases that nothing has used lately, such as those of replaced guest files. Never
   * rejects.
   */
  collect(): Promise<void> {
    return this.#collection.runNow();
  }

  async #removeUnused(): Promise<void> {
    const { dir, hypervisor, clock } = this.#deps;
    const { content, locks } = hypervisor.layeredDisks.deps;
    if (await locks.isUsed(dir)) return this.#collectLater();
    const names = await foldersIn(dir);
    for (const name of names) {
      const uses = hypervisor.format.stateFiles.map((file) =>
        stat(join(dir, name, file)).then(
          // A new link, and the removal of a link, both set this time.
          (found) =>
            content.countUses(found) > 1 || Math.abs(clock.now() - found.ctimeMs) < UNUSED_MS,
          (error: unknown) => !isNoFile(error),
        ),
      );
      if ((await Promise.all(uses)).includes(true)) this.#collectLater();
      else await rm(join(dir, name), { recursive: true, force: true });
    }
  }

  #collectLater(): void {
    this.#collection.addAfter(UNUSED_MS);
  }

  /** Call this when `closing` is aborted. */
  async close(): Promise<void> {
    await Promise.allSettled([this.#collection.stop(), ...this.#preparing.values()]);
  }
}
