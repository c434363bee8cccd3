/**
 * The rows of this node's sandboxes, in memory and on the disk, together with the runtime refs that
 * protect the files they run on. Each change becomes an event.
 */
import {
  AppError,
  RELEASE_REASONS,
  findSandbox,
  projectField,
  type Catalog,
  type LocalWrite,
  type Log,
  type Random,
  type SandboxEnd,
  type SandboxInfo,
  type SandboxRequest,
  type SandboxTokens,
} from "../../../domain/index.ts";
import type { EventHub } from "../records/events.ts";
import type { RuntimeRefs } from "../refs/runtime-refs.ts";
import { SandboxDurability } from "./durability-hooks.ts";
import type { EndedSandboxes } from "./ended.ts";
import {
  allTokens,
  tokensOf,
  withHolder,
  type HeldTokens,
  type StoredTokens,
  type TokenHolder,
} from "./sandbox-tokens.ts";

export interface RowDeps {
  readonly catalog: Catalog;
  readonly refs: RuntimeRefs;
  readonly hub: EventHub;
  readonly log: Log;
  readonly ended: EndedSandboxes;
  readonly random: Random;
}

const TOKEN_BYTES = 32;
/** Tokens have their own rows: the previous release shows a sandbox's whole row to any reader. */
const TOKEN_ROWS = "sandbox-tokens/";

const tokenRow = (sandboxId: string, value?: StoredTokens): LocalWrite => ({
  table: "setting",
  key: TOKEN_ROWS + sandboxId,
  value,
});

/** Binding that protects a rollback's snapshot until the sandbox runs on it. */
export const ROLLBACK_TARGET = "rollback_target";

/** Binding that protects the snapshot of a sandbox that is moving to this node. */
const MOVE_TARGET = "move_target";

/** Binding that protects the snapshot of another node's sandbox whose checkpoint is here. */
export const CHECKPOINT_COPY = "checkpoint_copy";

/** The template or snapshot that a sandbox runs on. */
export const baseSnapshotId = (info: SandboxInfo): string => info.snapshot_id ?? info.template_id;

export class SandboxRows {
  readonly #deps: RowDeps;
  readonly known = new Map<string, SandboxInfo>();
  /** Requests that started the sandboxes. A snapshot of a sandbox starts with the same request. */
  readonly specs = new Map<string, SandboxRequest>();
  /** Separate from `known`, because that is returned to clients, published and copied. */
  readonly #tokens = new Map<string, StoredTokens>();
  /** Snapshots of running rollbacks, by sandbox id. */
  readonly targets = new Map<string, string>();
  /** Sandboxes that are moving to this node, by their ids. */
  readonly arriving = new Map<string, SandboxInfo>();
  /** Sandboxes of other nodes whose checkpoints this node holds, by the ids of their records. */
  readonly copied = new Map<string, SandboxInfo>();
  readonly durability = new SandboxDurability();
  /** Stopped sandboxes that are booting from their disks. */
  readonly #restarting = new Set<string>();

  /** Since when sandboxes are falling asleep. Only their stored rows say so. */
  readonly #falling = new Map<string, string>();

  constructor(deps: RowDeps) {
    this.#deps = deps;
  }

  /** The sandboxes as users see them. */
  current(ids?: readonly string[]): SandboxInfo[] {
    const rows = ids?.flatMap((id) => this.known.get(id) ?? []) ?? [...this.known.values()];
    return rows.map((info) => this.#toCurrent(info));
  }

  /**
   * Shows a stopped sandbox as STARTING until the returned function is called. Its row stays
   * STOPPED, because a daemon that finds a STARTING row deletes the sandbox.
   */
  beginRestart(sandboxId: string): () => void {
    this.#restarting.add(sandboxId);
    return () => this.#restarting.delete(sandboxId);
  }

  /**
   * Stores that the sandbox sleeps before it does, without showing that to anybody.
   * @throws AppError catalog_degraded
   */
  async announceSleep(sandboxId: string, at: string): Promise<void> {
    this.#falling.set(sandboxId, at);
    await this.#write(this.find(sandboxId));
  }

  /** A row that cannot be corrected does no harm: a daemon that finds a process believes that. */
  async endAnnouncement(sandboxId: string): Promise<void> {
    this.#falling.delete(sandboxId);
    const info = this.find(sandboxId);
    if (info.asleep_since === undefined) await this.#write(info).catch(() => undefined);
  }

  #toCurrent(info: SandboxInfo): SandboxInfo {
    if (info.status !== "STOPPED" || !this.#restarting.has(info.sandbox_id)) return info;
    const { end: _end, pid: _pid, ...rest } = info;
    return { ...rest, status: "STARTING" };
  }

  /** Returns the id of the sandbox with that id or name, or the text itself if there is none. */
  resolveId(idOrName: string): string {
    if (this.known.has(idOrName)) return idOrName;
    return findSandbox([...this.known.values()], idOrName)?.sandbox_id ?? idOrName;
  }

  /** @throws AppError sandbox_not_found */
  find(sandboxId: string): SandboxInfo {
    const info = this.known.get(sandboxId);
    if (info !== undefined) return info;
    throw new AppError("sandbox_not_found", `sandbox ${JSON.stringify(sandboxId)} not found`);
  }

  /** Reads the rows of the last run, without adding them to the known ones. */
  async *stored(): AsyncGenerator<SandboxInfo> {
    const { catalog } = this.#deps;
    const unclaimed = new Map<string, StoredTokens>();
    for await (const [key, row] of catalog.table("setting").range({ prefix: TOKEN_ROWS })) {
      unclaimed.set(key.slice(TOKEN_ROWS.length), row as StoredTokens);
    }
    for await (const [id, row] of catalog.table("sandbox").range()) {
      const {
        spec,
        tokens,
        has_tokens,
        note: _said,
        ...rest
      } = row as SandboxInfo & {
        spec?: SandboxRequest;
        tokens?: SandboxTokens;
        has_tokens?: boolean;
      };
      if (spec !== undefined) this.specs.set(id, spec);
      // The previous release may have given the id to another sandbox, which must not inherit them.
      const own = has_tokens === true ? unclaimed.get(id) : tokens;
      if (own !== undefined) this.#tokens.set(id, own);
      unclaimed.delete(id);
      yield rest;
    }
    // The previous release also leaves the tokens of the sandboxes that it deletes. A failure only
    // keeps them longer.
    const local = [...unclaimed.keys()].map((id) => tokenRow(id));
    if (local.length > 0) await catalog.merge([], { local }).catch(() => undefined);
  }

  /**
   * Returns the caller's tokens for the sandbox. Creates them for a sandbox of an earlier release.
   * @throws AppError sandbox_not_found, catalog_degraded
   */
  async issueTokens(sandboxId: string, holder: TokenHolder): Promise<SandboxTokens> {
    const info = this.find(sandboxId);
    const known = this.#tokens.get(sandboxId);
    const stored = withHolder(info, known ?? this.#newTokens(sandboxId), holder);
    if (stored !== known) {
      this.#tokens.set(sandboxId, stored);
      await this.#write(info);
    }
    return tokensOf(info, stored, holder);
  }

  /** @throws AppError sandbox_not_found */
  heldTokens(sandboxId: string): HeldTokens[] {
    const info = this.find(sandboxId);
    const stored = this.#tokens.get(sandboxId);
    return stored === undefined ? [] : allTokens(info, stored);
  }

  storedTokens = (sandboxId: string): StoredTokens | undefined => this.#tokens.get(sandboxId);

  /** Yields the tokens of the sandboxes that can be used. */
  *tokens(): Generator<readonly [sandboxId: string, SandboxTokens]> {
    for (const [id, { status }] of this.known) {
      if (status !== "RUNNING" && status !== "PAUSED") continue;
      for (const tokens of this.heldTokens(id)) yield [id, tokens];
    }
  }

  #newTokens(sandboxId: string): SandboxTokens {
    const make = () => Buffer.from(this.#deps.random.bytes(TOKEN_BYTES)).toString("base64url");
    const tokens = { envd: make(), traffic: make() };
    this.#tokens.set(sandboxId, tokens);
    return tokens;
  }

  /** @throws AppError catalog_degraded */
  async store(info: SandboxInfo): Promise<SandboxInfo> {
    await this.#write(info);
    this.#publish(info);
    return info;
  }

  /** Stores a sandbox's new state. If that fails, the next start detects the state again. */
  async see(info: SandboxInfo): Promise<void> {
    this.#publish(info);
    const { log } = this.#deps;
    await this.#write(info).catch((error: unknown) => {
      const fields = { sandbox_id: info.sandbox_id, err: error };
      log.warn("the sandbox's row could not be updated", fields);
    });
  }

  /**
   * Writes the row and the ref that protects the snapshot's files in one batch, before the process
   * starts.
   */
  async begin(info: SandboxInfo, spec: SandboxRequest): Promise<SandboxInfo> {
    const { sandbox_id } = info;
    // Updates the memory first, so that `compareRefs` never finds a ref without its sandbox.
    this.known.set(sandbox_id, info);
    this.specs.set(sandbox_id, spec);
    this.#newTokens(sandbox_id);
    try {
      const request = { snapshot_id: baseSnapshotId(info), sandbox_id };
      await this.#deps.refs.acquire(request, "driver", { local: this.#toRows(info) });
    } catch (error) {
      this.known.delete(sandbox_id);
      this.specs.delete(sandbox_id);
      this.#tokens.delete(sandbox_id);
      throw error;
    }
    this.#deps.hub.publish("sandbox", sandbox_id, info);
    return info;
  }

  /** Moves the ref of a sandbox that runs on another snapshot from now on. */
  async rebase(info: SandboxInfo, generation: number): Promise<void> {
    // The sandbox runs on the snapshot in any case, even if its row can't be updated.
    this.#publish(info);
    const { sandbox_id } = info;
    const request = { snapshot_id: baseSnapshotId(info), sandbox_id, sandbox_gen: generation };
    await this.#deps.refs.acquire(request, "driver", { local: this.#toRows(info) });
  }

  /** @throws AppError snapshot_not_found, snapshot_deleting */
  async protectArriving(info: SandboxInfo): Promise<void> {
    const { sandbox_id } = info;
    this.arriving.set(sandbox_id, info);
    const request = { snapshot_id: baseSnapshotId(info), sandbox_id, binding_type: MOVE_TARGET };
    await this.#deps.refs.acquire(request, "driver");
  }

  /** @throws AppError snapshot_not_found, snapshot_deleting */
  async protectCopied(recordId: string, info: SandboxInfo): Promise<void> {
    const [before, snapshot_id] = [this.copied.get(recordId), baseSnapshotId(info)];
    if (before !== undefined && baseSnapshotId(before) === snapshot_id) return;
    this.copied.set(recordId, info);
    try {
      const request = { snapshot_id, sandbox_id: info.sandbox_id, binding_type: CHECKPOINT_COPY };
      await this.#deps.refs.acquire(request, "driver");
    } catch (error) {
      if (before === undefined) this.copied.delete(recordId);
      else this.copied.set(recordId, before);
      throw error;
    }
  }

  /**
   * Stores a sandbox that has moved here. Its event says `arrived`, because it has not started.
   * @throws AppError catalog_degraded
   */
  async adopt(
    { info, spec, tokens }: { info: SandboxInfo; spec: SandboxRequest; tokens?: StoredTokens },
    local: readonly LocalWrite[],
  ): Promise<void> {
    const { catalog, hub, log } = this.#deps;
    const { sandbox_id } = info;
    this.specs.set(sandbox_id, spec);
    if (tokens !== undefined) this.#tokens.set(sandbox_id, tokens);
    await catalog.merge([], { local: [...this.#toRows(info), ...local] });
    this.known.set(sandbox_id, info);
    this.arriving.delete(sandbox_id);
    hub.publish("sandbox", sandbox_id, { ...info, arrived: true });
    // Replaces the ref of the move by the sandbox's own, in one batch.
    await this.compareRefs().catch((error: unknown) => {
      log.warn("runtime refs could not be compared yet", { sandbox_id, err: error });
    });
  }

  /** Forgets a sandbox that another node has now. Its event has `moved_to`, and no status. */
  forgetMoved = (sandboxId: string, movedTo: string): Promise<void> =>
    this.#forget(sandboxId, undefined, { moved_to: movedTo });

  /** @param end keeps a record of the sandbox that says why it ended */
  forget(sandboxId: string, end?: SandboxEnd): Promise<void> {
    return this.#forget(sandboxId, end, { deleted: true, ...(end === undefined ? {} : { end }) });
  }

  async #forget(sandboxId: string, end: SandboxEnd | undefined, event: object): Promise<void> {
    const { refs, hub, ended } = this.#deps;
    const gone = this.known.get(sandboxId);
    const kept = gone === undefined || end === undefined ? undefined : ended.row(gone, end);
    this.known.delete(sandboxId);
    try {
      const row: LocalWrite = { table: "sandbox", key: sandboxId };
      const local = [row, tokenRow(sandboxId), ...(kept === undefined ? [] : [kept])];
      await refs.releaseBySandbox(sandboxId, RELEASE_REASONS.destroyed, { local });
    } catch (error) {
      if (gone !== undefined) this.known.set(sandboxId, gone);
      throw error;
    }
    this.specs.delete(sandboxId);
    this.#tokens.delete(sandboxId);
    if (kept !== undefined) await ended.keep(kept);
    hub.publish("sandbox", sandboxId, { sandbox_id: sandboxId, ...event, ...projectField(gone) });
  }

  /** Makes sure that every known sandbox has its ref, and that this daemon has no other refs. */
  compareRefs(): Promise<void> {
    const own = [...this.known.values()].map((info) => ({
      snapshot_id: baseSnapshotId(info),
      sandbox_id: info.sandbox_id,
    }));
    const targets = [...this.targets].map(([sandbox_id, snapshot_id]) => ({
      snapshot_id,
      sandbox_id,
      binding_type: ROLLBACK_TARGET,
    }));
    const bind = (infos: ReadonlyMap<string, SandboxInfo>, binding_type: string) =>
      [...infos.values()].map((info) => ({
        snapshot_id: baseSnapshotId(info),
        sandbox_id: info.sandbox_id,
        binding_type,
      }));
    const foreign = [...bind(this.arriving, MOVE_TARGET), ...bind(this.copied, CHECKPOINT_COPY)];
    return this.#deps.refs.refresh([...own, ...targets, ...foreign], "driver");
  }

  #publish(info: SandboxInfo): void {
    this.known.set(info.sandbox_id, info);
    this.#deps.hub.publish("sandbox", info.sandbox_id, info);
  }

  #write(info: SandboxInfo): Promise<unknown> {
    return this.#deps.catalog.merge([], { local: this.#toRows(info) });
  }

  #toRows(info: SandboxInfo): LocalWrite[] {
    const key = info.sandbox_id;
    const tokens = this.#tokens.get(key);
    const asleep_since = info.asleep_since ?? this.#falling.get(key);
    const row = asleep_since === undefined ? info : { ...info, asleep_since };
    const value = { ...row, spec: this.specs.get(key), has_tokens: tokens !== undefined };
    return [{ table: "sandbox", key, value }, tokenRow(key, tokens)];
  }
}
