/**
 * Keeps track of this node's replicas by generation: those in service, those that a redo has
 * replaced while sandboxes still use them, and those whose files can't be used now. The latter are
 * kept and checked again, because a disk may be mounted late or a program be missing for a moment.
 */
import { basename, join } from "node:path";
import {
  errorText,
  isOfSandbox,
  type DriverSnapshot,
  type Folders,
  type LocalWrite,
  type RuntimeDriver,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { SnapshotSidecars } from "./snapshot-sidecar.ts";

export interface MadeDeps extends NodeDeps<"clock" | "log" | "catalog" | "facts"> {
  readonly driver: RuntimeDriver;
  readonly folders: Pick<Folders, "names" | "remove">;
  readonly sidecars: Pick<SnapshotSidecars, "read">;
  readonly templatesDir: string;
  /**
   * Reports whether a sandbox uses the template, or that generation of its replica. The files are
   * then in use.
   */
  readonly inUse: (templateId: string, generation?: number) => boolean;
}

export interface MadeReplica {
  readonly snapshot: DriverSnapshot;
  readonly generation: number;
}

interface UnusableReplica extends MadeReplica {
  /** Reason why the replica can't be started now. */
  readonly reason: string;
}

/** Snapshot of a sandbox on this node. */
export interface KeptSnapshot {
  readonly id: string;
  readonly snapshot: DriverSnapshot;
  /** Reason why the snapshot can't be started now, or undefined. */
  readonly reason: string | undefined;
}

const TABLE = "driver-snapshot";
const CHECKS_PER_TURN = 200;
/** Suffix of unfinished folders, which the driver removes itself. */
const IN_WORK = ".new";
/** Matches `<id>.g<generation>`, followed by a letter from the second attempt on. */
const GENERATION = /\.g(\d+)(\.[a-z])?$/;
const TRIES = ["", ".a", ".b", ".c", ".d", ".e", ".f", ".g", ".h"];
/** Returns the row's key of a replaced replica. Template ids never contain `@`. */
const retiredKey = (templateId: string, { generation, snapshot }: MadeReplica): string =>
  `${templateId}@${generation}${GENERATION.exec(snapshot.dir)?.[2] ?? ""}`;

export class MadeReplicas {
  readonly #deps: MadeDeps;
  readonly #serving = new Map<string, MadeReplica>();
  /** By the key of their row. */
  readonly #retired = new Map<string, MadeReplica & { readonly templateId: string }>();
  readonly #unusable = new Map<string, UnusableReplica>();

  constructor(deps: MadeDeps) {
    this.#deps = deps;
  }

  /**
   * Loads the existing replicas at the start. Removes folders without a row if they can be made
   * again.
   */
  async load(): Promise<void> {
    const { catalog, facts } = this.#deps;
    for await (const [key, row] of catalog.table(TABLE).range()) {
      const snapshot = this.#located(row as DriverSnapshot);
      const [id = "", retired] = key.split("@");
      if (retired !== undefined) {
        this.#retired.set(key, { templateId: id, snapshot, generation: Number.parseInt(retired) });
      } else {
        // The fact may already belong to a later generation that this node had begun.
        const [, named] = GENERATION.exec(snapshot.dir) ?? [];
        const generation = Number(named ?? facts.get("replica", id)?.generation ?? 0);
        this.#unusable.set(id, { snapshot, generation, reason: "" });
      }
    }
    await this.#sweep();
    await this.recheck([...this.#unusable.keys()], true);
  }

  get(templateId: string): MadeReplica | undefined {
    return this.#serving.get(templateId);
  }

  has(templateId: string): boolean {
    return this.#serving.has(templateId);
  }

  /** Reason why the replica can't be started now. Undefined if it can, or if there is none. */
  whyUnusable(id: string): string | undefined {
    return this.#unusable.get(id)?.reason;
  }

  /** Reports whether another driver made the replica. Only that driver can start it. */
  isForeign(id: string): boolean {
    const unusable = this.#unusable.get(id);
    return unusable !== undefined && unusable.snapshot.driver !== this.#deps.driver.name;
  }

  /** Ids of all replicas, including those that can't be used now. */
  ids(): Iterable<string> {
    return new Set([...this.#serving.keys(), ...this.#unusable.keys()]);
  }

  /** Finds a sandbox's snapshot. It exists only here unless it was delivered. */
  findKept(id: string): KeptSnapshot | undefined {
    const snapshot = (this.#serving.get(id) ?? this.#unusable.get(id))?.snapshot;
    if (snapshot?.snapshotId === undefined) return undefined;
    return { id, snapshot, reason: this.whyUnusable(id) };
  }

  /** Ids of the snapshots of sandboxes. */
  *ofSandboxes(): Iterable<string> {
    for (const held of [this.#serving, this.#unusable]) {
      for (const [id, { snapshot }] of held) if (snapshot.snapshotId !== undefined) yield id;
    }
  }

  /** Checks unusable replicas again. @returns the ids of those that can be used now */
  async recheck(ids = [...this.#unusable.keys()], isStarting = false): Promise<readonly string[]> {
    const found: string[] = [];
    for (const [at, id] of ids.entries()) {
      // Yield to the event loop: gossip is already running.
      if (isStarting && (at + 1) % CHECKS_PER_TURN === 0) await this.#deps.clock.sleep(0);
      const unusable = this.#unusable.get(id);
      if (unusable === undefined) continue;
      const reason = await this.#verify(unusable.snapshot, isStarting);
      // The replica may have been replaced or removed meanwhile.
      if (this.#unusable.get(id) !== unusable) continue;
      if (reason === undefined) {
        this.#unusable.delete(id);
        this.#serving.set(id, unusable);
        found.push(id);
      } else if (reason !== unusable.reason) {
        this.#unusable.set(id, { ...unusable, reason });
        const fields = { template_id: id, dir: unusable.snapshot.dir, reason };
        this.#deps.log.warn("a replica cannot be used now and is kept", fields);
      }
    }
    return found;
  }

  async #verify(snapshot: DriverSnapshot, mayBlock: boolean): Promise<string | undefined> {
    const { driver } = this.#deps;
    return snapshot.driver === driver.name
      ? driver.verifySnapshot(snapshot, mayBlock)
      : `the driver ${snapshot.driver} made it, but this node uses ${driver.name} now`;
  }

  /**
   * Returns a new folder for each generation and each attempt, because sandboxes may still use the
   * files of an existing one.
   */
  folder(templateId: string, generation: number): string {
    const path = join(this.#deps.templatesDir, `${templateId}.g${generation}`);
    const own = [this.#serving.get(templateId), this.#unusable.get(templateId)];
    const held = new Set(
      [...own, ...this.#retired.values()].map((replica) => replica?.snapshot.dir),
    );
    return path + (TRIES.find((suffix) => !held.has(path + suffix)) ?? "");
  }

  /**
   * Corrects the folder of a row, because the data folder may have moved since the row was written.
   */
  #located(snapshot: DriverSnapshot): DriverSnapshot {
    return { ...snapshot, dir: join(this.#deps.templatesDir, basename(snapshot.dir)) };
  }

  /**
   * Puts a new replica into service once `publish` has written the rows and the fact about it. The
   * replaced one is removed when no sandbox uses it.
   */
  async replace(
    templateId: string,
    made: MadeReplica,
    publish: (rows: readonly LocalWrite[]) => Promise<void>,
  ): Promise<void> {
    const before = this.#serving.get(templateId) ?? this.#unusable.get(templateId);
    // A replica that is published again has the same files.
    const old = before?.snapshot.dir === made.snapshot.dir ? undefined : before;
    const rows: LocalWrite[] = [{ table: TABLE, key: templateId, value: made.snapshot }];
    const key = old === undefined ? "" : retiredKey(templateId, old);
    if (old !== undefined) rows.push({ table: TABLE, key, value: old.snapshot });
    await publish(rows);
    this.#unusable.delete(templateId);
    this.#serving.set(templateId, made);
    if (old !== undefined) this.#retired.set(key, { ...old, templateId });
    await this.dropRetired();
  }

  /** Removes a new replica whose row could not be written, at once or when the disk allows it. */
  async retireUnrecorded(templateId: string, made: MadeReplica): Promise<void> {
    const recorded = this.#serving.get(templateId) ?? this.#unusable.get(templateId);
    if (recorded?.snapshot.dir === made.snapshot.dir) return;
    this.#retired.set(retiredKey(templateId, made), { ...made, templateId });
    await this.dropRetired();
  }

  /** Removes the template's replica. Call this only when no sandbox uses it. */
  async remove(templateId: string): Promise<void> {
    for (const held of [this.#serving, this.#unusable] as Map<string, UnusableReplica>[]) {
      const made = held.get(templateId);
      if (made === undefined) continue;
      held.delete(templateId);
      try {
        await this.#dropRow(templateId, made.snapshot);
      } catch (error) {
        // Stays known, so that the removal is tried again.
        held.set(templateId, made);
        throw error;
      }
    }
    await this.dropRetired();
  }

  /** Removes replaced replicas that no sandbox uses. The others are checked again later. */
  async dropRetired(): Promise<void> {
    for (const [key, retired] of [...this.#retired]) {
      const { templateId, generation, snapshot } = retired;
      if (this.#deps.inUse(templateId, generation)) continue;
      this.#retired.delete(key);
      await this.#dropRow(key, snapshot).catch((error: unknown) => {
        const fields = { template_id: templateId, reason: errorText(error) };
        this.#deps.log.warn("a replaced snapshot is not removed yet", fields);
        this.#retired.set(key, retired);
      });
    }
  }

  async #dropRow(key: string, snapshot: DriverSnapshot): Promise<void> {
    const { driver, catalog, folders } = this.#deps;
    if (snapshot.driver === driver.name) await driver.removeSnapshot(snapshot);
    else await folders.remove(snapshot.dir);
    await catalog.table(TABLE).delete(key);
  }

  /**
   * Handles folders without a row, which a crash or a lost catalog leaves behind. A template's
   * replica can be made again and is removed. A sandbox's snapshot exists only here, and is
   * registered again from its sidecar.
   */
  async #sweep(): Promise<void> {
    const { folders, sidecars, log, templatesDir, catalog } = this.#deps;
    const known = new Set<string>();
    for (const held of [this.#unusable, this.#retired]) {
      for (const { snapshot } of held.values()) known.add(snapshot.dir);
    }
    // If the folder cannot be listed, nothing is removed.
    for (const name of await folders.names(templatesDir).catch(() => [])) {
      const dir = join(templatesDir, name);
      if (known.has(dir) || name.endsWith(IN_WORK)) continue;
      if (!isOfSandbox(name)) {
        await folders.remove(dir);
        continue;
      }
      const sidecar = await sidecars.read(dir);
      const id = sidecar?.record.template_id ?? "";
      if (sidecar === undefined || this.#unusable.has(id)) {
        log.warn("a sandbox's snapshot has no row and no sidecar: the folder is kept", { dir });
        continue;
      }
      await catalog.table(TABLE).put(id, sidecar.snapshot);
      this.#unusable.set(id, { snapshot: sidecar.snapshot, generation: 0, reason: "" });
      log.info("a sandbox's snapshot without a row was registered again from its sidecar", { dir });
    }
  }
}
