/**
 * This host's base snapshots: guests that were saved without a root disk, one for each class of
 * largest size. Any image can start on a base, so it needs no boot and no full memory of its own.
 * Snapshots and sandboxes hold hard links to a base's files, so removing a base harms none.
 */
import { hash } from "node:crypto";
import { dirname, join } from "node:path";
import {
  ARCHITECTURES,
  type AppError,
  type ComponentVersions,
  type DriverBases,
  type DriverSnapshot,
  type WithSpace,
  isAppError,
  toMachineKey,
  untilAborted,
} from "../../../domain/index.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { WorkQueues } from "../../../system/work/work-queues.ts";
import { agentVersion } from "../../guest/guest-agent.ts";
import type { GuestAssets } from "../../guest/guest-assets.ts";
import { assertKernelFits } from "../../guest/kernel-memory.ts";
import { readSavedMemory } from "../../memory/saved-memory.ts";
import { assertBootsBase } from "../../old-guests/index.ts";
import { findProblem } from "../folders/data-paths.ts";
import { roundTiming } from "../folders/snapshot-folders.ts";
import { readIntactSnapshot } from "../folders/snapshot-record.ts";
import { maxSize, onlineSize } from "../guests/machine-size.ts";
import type { RestoreDeps, SnapshotRecord } from "../hypervisor.ts";
import { bootTemplate } from "../snapshots/template-boot.ts";
import { readDiskSize } from "../snapshots/template-save.ts";
import { importFiles } from "../snapshots/transfer.ts";
import type { WorkerRole } from "../supervision/supervisor.ts";
import { BaseFolders, UNUSED_MS, parseKind, toPrefix } from "./base-folders.ts";
import { linkImage, type ImageOnBase } from "./base-link.ts";
import { withBootSpace } from "./boot-space.ts";
import { fitKernel, toBaseGuest, type SizeClass } from "./size-classes.ts";

export interface BaseDeps extends Omit<RestoreDeps, "launcher"> {
  /** Exclusive folder, on the file system of the sandboxes. */
  readonly dir: string;
  readonly closing: AbortSignal;
  readonly queues: WorkQueues;
  readonly worker: Pick<
    WorkerRole,
    "fetchBase" | "onBasesChange" | "onBasesRemoved" | "dropWarmVms"
  >;
}

export interface BaseOptions {
  readonly signal: AbortSignal;
  readonly onStep?: (step: string) => void;
  /** The field is required, because any use may first have to boot the base snapshot. */
  readonly withSpace: WithSpace | undefined;
}

/** What a base depends on, as it is now. */
interface Current extends Pick<RestoreDeps, "launcher"> {
  readonly assets: GuestAssets;
  readonly versions: ComponentVersions;
  /** End of the names of the bases for these versions. */
  readonly kind: string;
}

/** Wraps the boot of a base, for example to reserve its space. */
type AroundBoot = (boot: () => Promise<DriverSnapshot>) => Promise<DriverSnapshot>;

const TEMPLATE_ID = "base";
/** Groups the reasons for a collection, and lets work on a base end. */
const COLLECT_MS = 2_000;

const ignore = (): void => undefined;

export class BaseSnapshots {
  readonly #deps: BaseDeps;
  readonly #folders: BaseFolders;
  /** Fetches and boots under way, by the base's name. All callers share them. */
  readonly #making = new Map<string, Promise<unknown>>();
  /** By name: why a boot has given no base. Each further attempt would cost another boot. */
  readonly #refusals = new Map<string, AppError>();
  readonly #collection: WorkQueue;
  /** The folder of the last warning. */
  #damaged: string | undefined;

  constructor(deps: BaseDeps) {
    const { dir, hypervisor, clock, queues } = (this.#deps = deps);
    const { content } = hypervisor.layeredDisks.deps;
    this.#folders = new BaseFolders(dir, { format: hypervisor.format, content, clock });
    this.#collection = queues.start({
      name: "unused-bases",
      retry: RETRY.rebuild,
      run: () => this.#removeUnused({ isUrgent: false }),
    });
  }

  isBase = ({ dir }: DriverSnapshot): boolean => dirname(dir) === this.#deps.dir;

  /** Provides the base of the preferred architecture. @throws AppError as `link` */
  async prepare(
    wanted: SizeClass,
    beforeBoot: () => Promise<unknown>,
  ): Promise<{ base: DriverSnapshot; bootMib: number }> {
    const current = await this.#current();
    const sizeClass = fitKernel(wanted, current.assets);
    const aroundBoot: AroundBoot = (boot) => beforeBoot().then(boot);
    const base = await this.#use(() => this.#provide(sizeClass, current, aroundBoot, ignore));
    return { base, bootMib: sizeClass.bootMib };
  }

  /** No thread removes a base while the work runs. */
  async #use<T>(work: () => Promise<T>): Promise<T> {
    const { dir, hypervisor } = this.#deps;
    const { locks } = hypervisor.layeredDisks.deps;
    const release = await locks.run(dir, async () => locks.use(dir));
    return work().finally(() => {
      release();
      this.#collection.addAfter(UNUSED_MS);
    });
  }

  /** Finds the base that a snapshot has links to. Undefined if this host lacks that base. */
  async findLinked(
    snapshot: DriverSnapshot,
    { machine }: SnapshotRecord,
  ): Promise<DriverSnapshot | undefined> {
    const prefix = toPrefix({ max: maxSize(machine), bootMib: onlineSize(machine).memoryMib });
    const dir = await this.#folders.findLinked(snapshot.dir, prefix);
    return dir === undefined ? undefined : { ...snapshot, templateId: TEMPLATE_ID, dir };
  }

  /**
   * Runs work that links the files of a base. Fetches or boots the base if this host lacks it.
   * @throws AppError size_unavailable when this host's guest cannot be a base; guest_boot_failed,
   *   guest_assets_missing, snapshot_failed, driver_unavailable
   */
  with<T>(
    wanted: Pick<ImageOnBase, "sizeClass" | "architecture" | "memoryMib">,
    options: BaseOptions,
    work: (base: DriverSnapshot) => Promise<T>,
  ): Promise<T> {
    return this.#use(async () => {
      const current = await untilAborted(this.#current(wanted.architecture), options.signal);
      assertKernelFits(current.assets.record, wanted.memoryMib);
      const base = await this.#provideWithSpace(wanted.sizeClass, current, options);
      if (await this.#folders.markUsed(base.dir)) this.#deps.worker.onBasesChange();
      return work(base);
    });
  }

  /** Makes a snapshot of an image that has not started yet. @throws AppError as `with` */
  async link(image: ImageOnBase, options: BaseOptions): Promise<DriverSnapshot> {
    const { clock, hypervisor } = this.#deps;
    const began = clock.monotonic();
    const diskBytes = await readDiskSize(image.rootfsPath);
    return this.with(image, options, async (base) => {
      const bytes = await withBootSpace(options.withSpace, { disk: image.disk }, () =>
        linkImage(hypervisor, base, { ...image, diskBytes }, options.signal),
      );
      const timings = { base_ms: roundTiming(clock.monotonic() - began) };
      return { ...base, templateId: image.templateId, dir: image.dir, bytes, timings };
    });
  }

  /** Provides a base, and keeps it for an hour although nothing links it. @throws AppError as `with` */
  keep(sizeClass: SizeClass, architecture: string, options: BaseOptions): Promise<void> {
    return this.#use(async () => {
      const current = await this.#current(architecture);
      await this.#folders.markNeeded(
        (await this.#provideWithSpace(sizeClass, current, options)).dir,
      );
    });
  }

  list: DriverBases["list"] = async () => {
    const kinds = (await this.#listKinds()) ?? [];
    const found = [];
    for (const { name, kind, dir } of await this.#folders.listInService()) {
      const { layer } = await readSavedMemory(dir).catch(() => ({ layer: undefined }));
      if (layer === undefined || !kinds.includes(kind)) continue;
      found.push({ name, dir, digest: layer.fullDigest, isUsed: await this.#folders.isUsed(dir) });
    }
    return found;
  };

  adopt: DriverBases["adopt"] = async ({ name, isUsed, description, files }) => {
    const { hypervisor, worker, closing } = this.#deps;
    const current = (await this.#listCurrent()).find(({ kind }) => kind === parseKind(name));
    if (current === undefined) return false;
    const { versions } = current;
    const replaced = await this.#withName(name, async () => {
      const before = await this.#folders.find(name);
      const place = await this.#folders.allocate(name);
      const input = { ...place, templateId: TEMPLATE_ID, versions, description, files };
      await importFiles(hypervisor, { ...input, isLayered: true }, closing);
      if (isUsed) await this.#folders.markUsed(place.dir);
      return before;
    });
    if (replaced !== undefined) await worker.dropWarmVms(replaced.dir);
    worker.onBasesChange();
    return true;
  };

  /** Removes the bases that nothing needs. Rejects only if that is urgent. */
  collect: DriverBases["collect"] = ({ isUrgent = false } = {}) =>
    isUrgent ? this.#removeUnused({ isUrgent }) : this.#collection.runNow();

  /** Call this when something has ended that may have been the last user of a base. */
  collectSoon = (): void => this.#collection.addAfter(COLLECT_MS);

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
    return { launcher, assets, versions, kind: hash("sha256", inputs).slice(0, 16) };
  }

  /** Leaves out the architectures of which this host can have no base now. */
  async #listCurrent(): Promise<Current[]> {
    const all = Object.keys(ARCHITECTURES).map((architecture) =>
      this.#current(architecture).catch((): Current[] => []),
    );
    return (await untilAborted(Promise.all(all), this.#deps.closing)).flat();
  }

  /** Undefined while the host can start no guest, which says nothing about its bases. */
  async #listKinds(): Promise<string[] | undefined> {
    const kinds = (await this.#listCurrent()).map(({ kind }) => kind);
    return kinds.length === 0 ? undefined : kinds;
  }

  #provideWithSpace(
    wanted: SizeClass,
    current: Current,
    { signal, onStep = ignore, withSpace }: BaseOptions,
  ): Promise<DriverSnapshot> {
    const sizeClass = fitKernel(wanted, current.assets);
    const boots = { memoryMib: sizeClass.bootMib, isIdle: true };
    const aroundBoot: AroundBoot = (boot) => withBootSpace(withSpace, { boots }, boot);
    return untilAborted(this.#provide(sizeClass, current, aroundBoot, onStep), signal);
  }

  async #provide(
    sizeClass: SizeClass,
    current: Current,
    aroundBoot: AroundBoot,
    onStep: (step: string) => void,
  ): Promise<DriverSnapshot> {
    const name = toPrefix(sizeClass) + current.kind;
    const find = () => this.#findIntact(name, current);
    const refusal = this.#refusals.get(name);
    if (refusal !== undefined) throw refusal;
    const fetch = () => this.#share(`fetch ${name}`, () => this.#deps.worker.fetchBase(name));
    const boot = () =>
      this.#share(`boot ${name}`, () =>
        this.#withName(name, async () => (await find()) ?? this.#boot(sizeClass, current, onStep)),
      );
    return (await find()) ?? (await fetch().then(find)) ?? aroundBoot(boot);
  }

  /** The work goes on when its callers have left. */
  #share<T>(key: string, work: () => Promise<T>): Promise<T> {
    const making = this.#making.get(key) ?? work().finally(() => this.#making.delete(key));
    this.#making.set(key, making);
    return making as Promise<T>;
  }

  /** Another thread may need the same base. */
  #withName<T>(name: string, work: () => Promise<T>): Promise<T> {
    const { dir, hypervisor, closing } = this.#deps;
    return this.#use(() => hypervisor.layeredDisks.deps.locks.run(join(dir, name), work, closing));
  }

  async #findIntact(name: string, { versions }: Current): Promise<DriverSnapshot | undefined> {
    const { hypervisor, log } = this.#deps;
    const { format, memoryDigests } = hypervisor;
    const { dir } = (await this.#folders.find(name)) ?? {};
    if (dir === undefined) return undefined;
    const verify = async () => {
      await memoryDigests.verify(await readSavedMemory(dir));
      await readIntactSnapshot(format, dir);
      await format.assertHeaders(dir);
    };
    const problem = await findProblem(verify());
    if (problem === undefined)
      return {
        templateId: TEMPLATE_ID,
        driver: format.driver,
        dir,
        versions,
        bytes: 0,
        timings: {},
      };
    // That loses nothing: a base has no user's data, and its users have their own links.
    if (this.#damaged !== dir)
      log.warn("a base snapshot is damaged, and is made again", { problem });
    this.#damaged = dir;
    return undefined;
  }

  async #boot(sizeClass: SizeClass, current: Current, onStep: (step: string) => void) {
    const { log, worker, closing: signal } = this.#deps;
    const name = toPrefix(sizeClass) + current.kind;
    onStep("booting a base snapshot, which later images share");
    const booted = await bootTemplate({
      ...this.#deps,
      ...(await this.#folders.allocate(name)),
      launcher: current.launcher,
      assets: current.assets,
      signal,
      templateId: TEMPLATE_ID,
      onLog: ignore,
      onStep: ignore,
      guest: toBaseGuest(sizeClass),
      maxSize: sizeClass.max,
      volumeCount: sizeClass.volumeCount,
      isBase: true,
    }).catch((error: unknown) => {
      if (isAppError(error, "size_unavailable")) this.#refusals.set(name, error);
      throw error;
    });
    log.info("a base snapshot was made", { name, bytes: booted.bytes, ...booted.timings });
    worker.onBasesChange();
    return booted;
  }

  async #removeUnused(options: { readonly isUrgent: boolean }): Promise<void> {
    const { dir, hypervisor, worker } = this.#deps;
    const { content, locks } = hypervisor.layeredDisks.deps;
    const kinds = await this.#listKinds();
    await locks.run(dir, async () => {
      if (await locks.isUsed(dir)) return this.collectSoon();
      const { kept, removed } = await this.#folders.removeUnused(kinds, options);
      if (kept > 0) this.#collection.addAfter(UNUSED_MS);
      if (removed === 0) return;
      content.noteRelease();
      worker.onBasesRemoved();
    });
  }

  /** Call this when `closing` is aborted. */
  async close(): Promise<void> {
    await Promise.allSettled([this.#collection.stop(), ...this.#making.values()]);
  }
}
