/** The sandboxes of this node, their indexes, and the runtime refs that follow from them. */
import {
  AppError,
  creationInProgressError,
  originSnapshotId,
  findSandbox,
  hasProcess,
  isListed,
  sandboxKeys,
  type ObservedRef,
  type SandboxInfo,
  type SandboxState,
} from "../../../../domain/index.ts";
import { ProjectIndex } from "./project-index.ts";
import { SandboxNames } from "./sandbox-names.ts";
import { readSandboxRows, type SandboxRow } from "./sandbox-row.ts";
import { Sandbox, notFoundError, type SandboxDeps, type SandboxParent } from "./sandbox.ts";
import { VolumeIndex } from "./volume-index.ts";

export class SandboxRegistry implements SandboxParent {
  /** Refs for the checkpoints that this node holds of other nodes' sandboxes, by record id. */
  readonly checkpointRefs = new Map<string, ObservedRef>();
  /** Also has the sandboxes that are not listed. */
  readonly byVolume = new VolumeIndex();
  /** Has only the listed sandboxes. */
  readonly byProject = new ProjectIndex();
  readonly #deps: SandboxDeps;
  readonly #sandboxes = new Map<string, Sandbox>();
  readonly #names = new SandboxNames<Sandbox>();
  /** What each sandbox with a process adds to `#vcpus`. */
  readonly #counted = new Map<string, number>();
  #vcpus = 0;
  readonly #listeners: ((sandbox: Sandbox) => void)[] = [];
  readonly #closing = new AbortController();
  readonly closing = this.#closing.signal;

  constructor(deps: SandboxDeps) {
    this.#deps = deps;
  }

  /** Reads the rows of the last run. */
  async load(): Promise<void> {
    await this.#deps.ended.load();
    for await (const row of readSandboxRows(this.#deps.catalog)) this.add(row);
  }

  /** Includes the sandboxes that are not listed yet, or no longer. */
  all = (): Sandbox[] => [...this.#sandboxes.values()];
  /** Like `all`, for one id. */
  get = (sandboxId: string): Sandbox | undefined => this.#sandboxes.get(sandboxId);

  /** @param ids only those of them that exist */
  listed(ids?: readonly string[]): Sandbox[] {
    const listed: Sandbox[] = [];
    for (const id of ids ?? this.#sandboxes.keys()) {
      const sandbox = this.#sandboxes.get(id);
      if (sandbox !== undefined && isListed(sandbox.state)) listed.push(sandbox);
    }
    return listed;
  }

  /** Processors of all sandboxes that have a process. */
  get vcpus(): number {
    return this.#vcpus;
  }

  /** Lists the sandboxes that name one of this sandbox's volumes. */
  listSharing = (info: SandboxInfo): SandboxInfo[] =>
    this.listed(this.byVolume.listSharing(info)).map((sandbox) => sandbox.info);

  /** Finds a listed sandbox. */
  find(idOrName: string): Sandbox | undefined {
    const byId = this.#sandboxes.get(idOrName);
    if (byId !== undefined && isListed(byId.state)) return byId;
    const named = this.#names.list(idOrName).filter(({ state }) => isListed(state));
    const infos = named.map(({ info }) => info);
    return this.get(findSandbox(infos, idOrName)?.sandbox_id ?? "");
  }

  /** @throws AppError sandbox_not_found */
  require(idOrName: string): Sandbox {
    const sandbox = this.find(idOrName);
    if (sandbox === undefined) throw notFoundError(idOrName);
    return sandbox;
  }

  /**
   * Adds a sandbox whose id and name must be free.
   * @throws AppError sandbox_already_exists; sandbox_unavailable while a start or a move has a key
   */
  claim(row: SandboxRow, state: SandboxState): Sandbox {
    const keys = sandboxKeys(row.info);
    for (const other of keys.flatMap((key) => this.#names.list(key))) {
      if (other.state.kind === "deleted") continue;
      // The folder of a sandbox that has left is still being removed.
      const otherKeys = other.state.kind === "left" ? [other.id] : sandboxKeys(other.info);
      const taken = keys.find((key) => otherKeys.includes(key));
      if (taken === undefined) continue;
      if (!isListed(other.state) || other.state.kind === "starting")
        throw creationInProgressError("sandbox", taken);
      throw new AppError("sandbox_already_exists", `sandbox ${taken} already exists`);
    }
    return this.add(row, state);
  }

  add(row: SandboxRow, state?: SandboxState): Sandbox {
    const sandbox = new Sandbox(this.#deps, this, row, state);
    this.#drop(sandbox.id);
    this.#sandboxes.set(sandbox.id, sandbox);
    this.#index(sandbox);
    return sandbox;
  }

  #index(sandbox: Sandbox): void {
    const { id, info, state } = sandbox;
    this.#names.set(sandbox, info);
    this.byVolume.set(info);
    if (isListed(state)) this.byProject.set(sandbox);
    else this.byProject.delete(sandbox);
    this.#count(id, isListed(state) && hasProcess(info) ? (info.cpu_count ?? 1) : 0);
  }

  #count(sandboxId: string, vcpus: number): void {
    this.#vcpus += vcpus - (this.#counted.get(sandboxId) ?? 0);
    if (vcpus === 0) this.#counted.delete(sandboxId);
    else this.#counted.set(sandboxId, vcpus);
  }

  #drop(sandboxId: string): void {
    const sandbox = this.get(sandboxId);
    if (sandbox === undefined) return;
    this.#sandboxes.delete(sandboxId);
    this.#names.delete(sandbox);
    this.byVolume.delete(sandboxId);
    this.byProject.delete(sandbox);
    this.#count(sandboxId, 0);
  }

  /** Forgets a sandbox that has left, or whose arrival has failed. Does nothing for others. */
  dropMoved(sandboxId: string): void {
    const kind = this.get(sandboxId)?.state.kind;
    if (kind === "left" || kind === "arriving") this.#drop(sandboxId);
  }

  /** Calls the listener for each sandbox now, and after each of its changes. */
  follow(listener: (sandbox: Sandbox) => void): void {
    this.#listeners.push(listener);
    this.all().forEach(listener);
  }

  reindex(sandbox: Sandbox): void {
    if (this.get(sandbox.id) === sandbox) this.#index(sandbox);
  }

  onChange(sandbox: Sandbox): void {
    // A new sandbox may have got the id of a deleted sandbox.
    if (this.get(sandbox.id) !== sandbox) return;
    for (const listener of this.#listeners) listener(sandbox);
    if (sandbox.state.kind === "deleted" && !sandbox.isUnsaved) this.#drop(sandbox.id);
  }

  /** Makes sure that every sandbox has its ref, and that this daemon has no other refs. */
  compareRefs(): Promise<void> {
    const own = this.listed().map(({ info }) => ({
      snapshot_id: originSnapshotId(info),
      sandbox_id: info.sandbox_id,
    }));
    const targets = this.all().flatMap(({ targetRef }) => targetRef ?? []);
    return this.#deps.refs.refresh([...own, ...targets, ...this.checkpointRefs.values()], "driver");
  }

  /** Like `compareRefs`. A failure is left to the next refresh. */
  async tryCompareRefs(): Promise<void> {
    await this.compareRefs().catch((err: unknown) => {
      this.#deps.log.warn("runtime refs could not be compared yet", { err });
    });
  }

  /** Aborts the operations that need not end before the daemon does, and refuses new operations. */
  async close(): Promise<void> {
    const reason = new AppError("daemon_draining", "the daemon is stopping");
    this.#closing.abort(reason);
    await Promise.all(this.all().map((sandbox) => sandbox.interrupt("shutdown", reason)));
  }
}
