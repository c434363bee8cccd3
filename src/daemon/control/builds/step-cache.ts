/**
 * Results of build steps: snapshots of guests, each in a folder of its own. A build continues from
 * the last step that an earlier build has run as well. When the cache is too large, the oldest
 * results are evicted first.
 */
import { createHash } from "node:crypto";
import { join } from "node:path";
import { z } from "zod";
import {
  KeyedLock,
  sortKeys,
  withoutTimes,
  type BuildStep,
  type Clock,
  type DriverSnapshot,
  type Folders,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";

export interface StepResult {
  /** Names the folder, and identifies exactly these files. */
  readonly id: string;
  /** Identifies the parent, all steps that led here, and the files that they have copied. */
  readonly key: string;
  /** Keys of the results on the way, including this result's key. */
  readonly path: readonly string[];
  readonly snapshot: DriverSnapshot;
  /** The project in whose disk quota the result counts. */
  readonly project?: string | undefined;
  /** Digest of the root filesystem below the snapshot. Without it, no parent is kept for the result. */
  readonly parent?: string | undefined;
  /** Request paths (stage-keys.ts) whose last key also finds this result, the newest last. */
  readonly aliases?: readonly (readonly string[])[] | undefined;
  /** Digests of the files that builds have copied from this result, by their selection's key. */
  readonly digests?: readonly (readonly [string, string])[] | undefined;
  readonly used_ms: number;
}

/**
 * Raised when an equal step gives another result than before. Results of version 1 may hold files
 * that .dockerignore excludes, so they are deleted and not only left unused.
 */
const VERSION = 2;

const schema = z.looseObject({
  version: z.literal(VERSION),
  id: z.string(),
  key: z.string(),
  path: z.array(z.string()),
  snapshot: z.custom<DriverSnapshot>((value) => typeof value === "object" && value !== null),
  project: z.string().optional(),
  parent: z.string().optional(),
  aliases: z.array(z.array(z.string())).optional(),
  digests: z.array(z.tuple([z.string(), z.string()])).optional(),
  used_ms: z.number(),
});

const RECORD = "step.json";

/** For each result. A build that misses an older alias or digest reads the copied files again. */
const MAX_ALIASES = 8;
const MAX_DIGESTS = 64;

export interface CacheDeps extends NodeDeps<"random" | "log"> {
  readonly driver: Pick<RuntimeDriver, "name" | "verifySnapshot" | "removeSnapshot">;
  readonly folders: Pick<Folders, "names" | "read" | "remove" | "write">;
  readonly dir: string;
  readonly limitBytes: number;
  readonly clock: Pick<Clock, "now">;
}

export const sha256 = (value: unknown): string =>
  createHash("sha256").update(JSON.stringify(value)).digest("hex");

/** @param source identifies the files that the step copies from a stage, or the rules under which it runs */
export function keyAfter(key: string, step: BuildStep, source?: string): string {
  const { at: _at, force: _force, partial: _partial, ...done } = withoutTimes(step);
  return sha256([key, sortKeys(done), source ?? ""]);
}

export const hasKey = (result: StepResult, key: string): boolean =>
  result.key === key || result.aliases?.some((alias) => alias.at(-1) === key) === true;

const isOn = ({ path }: StepResult, boot: StepResult): boolean =>
  path.length > 1 && path[0] === boot.key;

export class StepCache {
  readonly #deps: CacheDeps;
  readonly #results = new Map<string, StepResult>();
  /** Ids of results that running builds need, with the number of these builds. */
  readonly #pins = new Map<string, number>();
  /** Results that are removed as soon as no build pins them. */
  readonly #leaving = new Map<string, StepResult>();
  readonly #writes = new KeyedLock();
  #loaded: Promise<void> | undefined;

  constructor(deps: CacheDeps) {
    this.#deps = deps;
  }

  /** Bytes that the results take. */
  get bytes(): number {
    return [...this.#results.values()].reduce((sum, { snapshot }) => sum + snapshot.bytes, 0);
  }

  get limitBytes(): number {
    return this.#deps.limitBytes;
  }

  list = (): StepResult[] => [...this.#results.values(), ...this.#leaving.values()];

  /** Reads the results of earlier runs, and removes incomplete and outdated ones. */
  load(): Promise<void> {
    return (this.#loaded ??= this.#load());
  }

  async #load(): Promise<void> {
    const { folders, dir, driver, log } = this.#deps;
    const skip = (err: unknown): null => {
      log.warn("results of build steps cannot be read, and are kept", { dir, err });
      return null;
    };
    for (const name of (await folders.names(dir).catch(skip)) ?? []) {
      // The driver removes its unfinished folders itself.
      if (name.endsWith(".new")) continue;
      const own = join(dir, name);
      const text = await folders.read(join(own, RECORD)).catch(skip);
      if (text === null) continue;
      const found = schema.safeParse(parseJson(text ?? ""));
      const isOwn = found.success && found.data.snapshot.driver === driver.name;
      if (isOwn) {
        // The data folder may have moved.
        const snapshot = { ...found.data.snapshot, dir: own };
        this.#results.set(name, { ...found.data, id: name, snapshot });
      } else await folders.remove(own);
    }
    await this.trim();
  }

  /** Returns an unused id, and the folder for its snapshot. */
  allocate(): { readonly id: string; readonly dir: string } {
    const id = this.#deps.random.uuid().replaceAll("-", "").slice(0, 24);
    return { id, dir: join(this.#deps.dir, id) };
  }

  /**
   * Finds the result of the most steps, and pins it until `release`.
   * @param keys of the parent and of each step, in their order
   */
  async find(keys: readonly string[]): Promise<StepResult | undefined> {
    await this.load();
    for (const key of keys.toReversed()) {
      const known = [...this.#results.values()]
        .filter((stepResult) => hasKey(stepResult, key))
        .sort((a, b) => b.used_ms - a.used_ms);
      for (const stepResult of known) {
        if (!this.#results.has(stepResult.id)) continue;
        const used = { ...stepResult, used_ms: this.#deps.clock.now() };
        const lack = await this.#pinning(stepResult, async () => {
          const found = await this.#deps.driver.verifySnapshot(stepResult.snapshot);
          if (found === undefined)
            await this.#update(stepResult, () => ({ used_ms: used.used_ms }));
          return found;
        });
        if (lack === undefined) return used;
        this.#deps.log.info("the result of a build step cannot be used", {
          id: stepResult.id,
          lack,
        });
        this.release(stepResult);
        await this.#remove(stepResult);
      }
    }
    return undefined;
  }

  /** Reports whether some result has that key in its path. */
  hasResultAfter(key: string): boolean {
    return [...this.#results.values()].some(({ path }) => path.includes(key));
  }

  /** Lets the path's last key find the result, until any key of the path is forgotten. */
  async addAlias(result: StepResult, path: readonly string[]): Promise<void> {
    if (hasKey(result, path.at(-1) ?? "")) return;
    await this.#update(result, ({ aliases = [] }) => ({
      aliases: [...aliases, path].slice(-MAX_ALIASES),
    }));
  }

  findDigest({ id }: StepResult, selection: string): string | undefined {
    return this.#results.get(id)?.digests?.findLast(([key]) => key === selection)?.[1];
  }

  async addDigest(result: StepResult, selection: string, digest: string): Promise<void> {
    if (this.findDigest(result, selection) === digest) return;
    await this.#update(result, ({ digests = [] }) => ({
      digests: [...digests, [selection, digest] as const].slice(-MAX_DIGESTS),
    }));
  }

  /** Stores and pins a snapshot that lies in a folder allocated by this cache. */
  keep(result: Omit<StepResult, "used_ms">): Promise<StepResult> {
    return this.#pinning(result, async () => {
      const parent =
        result.parent ?? this.list().find(({ path }) => path[0] === result.path[0])?.parent;
      const stored = await this.#store({ ...result, parent, used_ms: this.#deps.clock.now() });
      await this.trim();
      return stored;
    });
  }

  /** Pins the result for the caller, who cannot release it if the work fails. */
  async #pinning<T>(result: Pick<StepResult, "id">, work: () => Promise<T>): Promise<T> {
    this.pin(result);
    try {
      return await work();
    } catch (error) {
      this.release(result);
      throw error;
    }
  }

  /** Reports whether a running build needs the result. */
  isPinned = ({ id }: Pick<StepResult, "id">): boolean => this.#pins.has(id);

  pin({ id }: Pick<StepResult, "id">): void {
    this.#pins.set(id, (this.#pins.get(id) ?? 0) + 1);
  }

  release({ id }: Pick<StepResult, "id">): void {
    const left = (this.#pins.get(id) ?? 1) - 1;
    if (left > 0) return void this.#pins.set(id, left);
    this.#pins.delete(id);
    const leaving = this.#leaving.get(id);
    if (leaving === undefined) return;
    this.#leaving.delete(id);
    this.#remove(leaving).catch((error: unknown) =>
      this.#deps.log.warn("the result of a build step is not removed", { id, err: error }),
    );
  }

  /** Forgets the result with that key, all that were made from it, and the aliases that rely on it. */
  async forget(key: string): Promise<void> {
    await this.load();
    const isValid = (path: readonly string[]) => !path.includes(key);
    for (const stepResult of [...this.#results.values()]) {
      if (!isValid(stepResult.path)) await this.#remove(stepResult);
      else if (stepResult.aliases?.every(isValid) === false)
        await this.#update(stepResult, ({ aliases }) => ({ aliases: aliases?.filter(isValid) }));
    }
  }

  /** Lists the digests of the results' parents, the least recently used first. */
  listParents(): string[] {
    const newest = [...this.#results.values()].sort((a, b) => b.used_ms - a.used_ms);
    return [...new Set(newest.flatMap(({ parent }) => parent ?? []))].reverse();
  }

  /** Forgets the results on that root filesystem. */
  async removeParent(digest: string): Promise<void> {
    for (const stepResult of [...this.#results.values()]) {
      if (stepResult.parent === digest) await this.#remove(stepResult);
    }
  }

  /** Removes results above the limit. */
  async trim(): Promise<void> {
    await this.reclaim(this.bytes - this.#deps.limitBytes);
  }

  /**
   * Removes the oldest results until that many bytes are free. A boot's result goes only after the
   * results of its steps: they link its memory file, but do not count it.
   * @param only the project whose results may be removed, or a test for these results
   * @returns the bytes
   */
  async reclaim(
    bytes: number,
    only?: string | ((stepResult: StepResult) => boolean),
  ): Promise<number> {
    let freed = 0;
    const oldest = [...this.#results.values()]
      .filter((stepResult) =>
        typeof only === "string" ? stepResult.project === only : (only?.(stepResult) ?? true),
      )
      .sort((a, b) => a.used_ms - b.used_ms);
    /** Results of boots that are old enough to go as soon as their steps have gone. */
    const waiting: StepResult[] = [];
    for (const next of oldest) {
      const isBoot = next.path.length === 1;
      if (isBoot) waiting.push(next);
      for (const stepResult of isBoot
        ? [next]
        : [next, ...waiting.filter((boot) => isOn(next, boot))]) {
        if (freed >= bytes) return freed;
        if (
          this.#pins.has(stepResult.id) ||
          !this.#results.has(stepResult.id) ||
          this.#hasSteps(stepResult)
        )
          continue;
        await this.#remove(stepResult);
        freed += stepResult.snapshot.bytes;
      }
    }
    return freed;
  }

  #hasSteps(boot: StepResult): boolean {
    return (
      boot.path.length === 1 &&
      [...this.#results.values()].some((stepResult) => isOn(stepResult, boot))
    );
  }

  /** Changes the present record, which other builds may have changed or removed meanwhile. */
  async #update(
    { id }: StepResult,
    change: (current: StepResult) => Partial<StepResult>,
  ): Promise<void> {
    const current = this.#results.get(id);
    if (current === undefined) return;
    await this.#pinning(current, () => this.#store({ ...current, ...change(current) }));
    this.release(current);
  }

  async #store(result: StepResult): Promise<StepResult> {
    this.#results.set(result.id, result);
    const text = JSON.stringify({ ...result, version: VERSION });
    const path = join(result.snapshot.dir, RECORD);
    await this.#writes.run(result.id, () => this.#deps.folders.write(path, text));
    return result;
  }

  async #remove(stepResult: StepResult): Promise<void> {
    this.#results.delete(stepResult.id);
    if (this.#pins.has(stepResult.id)) return void this.#leaving.set(stepResult.id, stepResult);
    await this.#deps.driver.removeSnapshot(stepResult.snapshot);
  }
}

function parseJson(text: string): unknown {
  try {
    return JSON.parse(text) as unknown;
  } catch {
    return undefined;
  }
}
