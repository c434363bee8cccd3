/** The sandboxes of this node, by id and name, and the runtime refs that follow from them. */
import {
  AppError,
  originSnapshotId,
  findSandbox,
  isListed,
  sandboxKeys,
  type ObservedRef,
  type SandboxInfo,
  type SandboxState,
} from "../../../domain/index.ts";
import { readSandboxRows, type SandboxRow } from "./sandbox-row.ts";
import { Sandbox, notFoundError, type SandboxDeps, type SandboxParent } from "./sandbox.ts";

export class SandboxRegistry implements SandboxParent {
  /** Refs for the checkpoints that this node holds of other nodes' sandboxes, by record id. */
  readonly checkpointRefs = new Map<string, ObservedRef>();
  readonly #deps: SandboxDeps;
  readonly #sandboxes = new Map<string, Sandbox>();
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
    const all = ids?.flatMap((id) => this.get(id) ?? []) ?? this.all();
    return all.filter(({ state }) => isListed(state));
  }

  infos = (): SandboxInfo[] => this.listed().map(({ info }) => info);

  /** Finds a listed sandbox. */
  find(idOrName: string): Sandbox | undefined {
    const [byId] = this.listed([idOrName]);
    return byId ?? this.get(findSandbox(this.infos(), idOrName)?.sandbox_id ?? "");
  }

  /** @throws AppError sandbox_not_found */
  require(idOrName: string): Sandbox {
    const sandbox = this.find(idOrName);
    if (sandbox === undefined) throw notFoundError(idOrName);
    return sandbox;
  }

  /** Adds a sandbox whose id and name must be free. @throws AppError sandbox_already_exists */
  claim(row: SandboxRow, state: SandboxState): Sandbox {
    const keys = sandboxKeys(row.info);
    for (const other of this.#sandboxes.values()) {
      if (other.state.kind === "deleted") continue;
      // The folder of a sandbox that has left is still being removed.
      const otherKeys = other.state.kind === "left" ? [other.id] : sandboxKeys(other.info);
      const taken = keys.find((key) => otherKeys.includes(key));
      if (taken === undefined) continue;
      throw new AppError("sandbox_already_exists", `sandbox ${taken} already exists`);
    }
    return this.add(row, state);
  }

  add(row: SandboxRow, state?: SandboxState): Sandbox {
    const sandbox = new Sandbox(this.#deps, this, row, state);
    this.#sandboxes.set(sandbox.id, sandbox);
    return sandbox;
  }

  /** Forgets a sandbox that has left, or whose arrival has failed. Does nothing for others. */
  dropMoved(sandboxId: string): void {
    const kind = this.get(sandboxId)?.state.kind;
    if (kind === "left" || kind === "arriving") this.#sandboxes.delete(sandboxId);
  }

  /** Calls the listener for each sandbox now, and after each of its changes. */
  follow(listener: (sandbox: Sandbox) => void): void {
    this.#listeners.push(listener);
    this.all().forEach(listener);
  }

  onChange(sandbox: Sandbox): void {
    // A new sandbox may have got the id of a deleted sandbox.
    if (this.get(sandbox.id) !== sandbox) return;
    for (const listener of this.#listeners) listener(sandbox);
    if (sandbox.state.kind === "deleted" && !sandbox.isUnsaved) this.#sandboxes.delete(sandbox.id);
  }

  /** Makes sure that every sandbox has its ref, and that this daemon has no other refs. */
  compareRefs(): Promise<void> {
    const own = this.infos().map((info) => ({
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
