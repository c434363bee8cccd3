/**
 * Finds the running, paused and ended sandboxes by their folders. A folder that is damaged counts
 * as a sandbox, and hides no other folder.
 */
import { join } from "node:path";
import type { DriverSandbox } from "../../../domain/index.ts";
import type { FoundVm } from "../hypervisor.ts";
import { isAliveSync } from "../../../system/processes/process-id.ts";
import { mapInBatches } from "./batches.ts";
import { RecordCache } from "./record-cache.ts";
import { recoverFolders, type OwnerDeps } from "./recovery.ts";
import { findDriver, foldersIn, withoutRecord } from "./sandbox-folders.ts";
import { isPaused, isPausedDiskOnly, readVmRecord, VM_RECORD, type VmRecord } from "./vm-folder.ts";

/** When the record is unreadable, only the process and the id are known. */
export type Living = Pick<VmRecord, "process" | "sandbox"> & { readonly record?: VmRecord };

/** What this process knows beside the folders. */
interface InMemory {
  /** Ids of the sandboxes that run, even if their folder is gone. */
  known(): readonly string[];
  isBusy(sandboxId: string): boolean;
}

export class SandboxIndex {
  readonly #deps: OwnerDeps;
  readonly #memory: InMemory;
  /** Sandboxes whose folder is being swapped at this moment. */
  readonly #switching = new Map<string, DriverSandbox>();
  /**
   * Sandboxes that were found paused, until they get a process or are removed. A node may have
   * thousands, whose records are not read again at each list.
   */
  readonly #paused = new Map<string, DriverSandbox>();
  readonly #records = new RecordCache();
  #recovered: Promise<void> | undefined;

  constructor(deps: OwnerDeps, memory: InMemory) {
    this.#deps = deps;
    this.#memory = memory;
  }

  path = (sandboxId: string): string => join(this.#deps.sandboxesDir, sandboxId);

  /** Cleans up after a crash, once. Every operation waits for this; a failure is tried again. */
  recover(): Promise<void> {
    return (this.#recovered ??= recoverFolders(this.#deps).catch((error: unknown) => {
      this.#recovered = undefined;
      throw error;
    }));
  }

  /** Makes the next list read the sandbox's folder again. */
  forget = (sandboxId: string): void => void this.#paused.delete(sandboxId);

  /**
   * Called before the sandbox's folder is replaced. Until the returned function is called, the
   * driver lists the given sandbox.
   */
  switching(sandbox: DriverSandbox): () => void {
    this.#paused.delete(sandbox.sandboxId);
    this.#switching.set(sandbox.sandboxId, sandbox);
    return () => this.#switching.delete(sandbox.sandboxId);
  }

  listSwitching = (): DriverSandbox[] => [...this.#switching.values()];

  /** @param only the one sandbox to look at */
  async living(only?: string): Promise<Living[]> {
    await this.recover();
    const found: Living[] = [];
    let vms: readonly FoundVm[] | undefined;
    const all =
      only === undefined ? [...(await this.#listOwnFolders()), ...this.#memory.known()] : [only];
    const mayLive = (name: string) =>
      !name.startsWith(".") && !this.#switching.has(name) && !this.#paused.has(name);
    const names = [...new Set(all)].filter(mayLive);
    const records =
      only === undefined
        ? await this.#records.readAll(names.map(this.path))
        : await Promise.all(names.map((name) => readVmRecord(this.path(name))));
    for (const [at, name] of names.entries()) {
      if (!mayLive(name)) continue;
      const record = records[at];
      if (record?.sandbox.sandboxId === name) {
        if (isAliveSync(record.process)) found.push({ ...record, record });
        continue;
      }
      vms ??= await this.#deps.hypervisor.find([this.#deps.sandboxesDir]);
      const vm = vms.find(({ dir }) => dir === this.path(name));
      if (vm === undefined) continue;
      found.push({
        process: vm.id,
        sandbox: { ...withoutRecord(name, VM_RECORD), pid: vm.id.pid },
      });
    }
    return found;
  }

  async #listOwnFolders(): Promise<string[]> {
    return (await foldersIn(this.#deps.sandboxesDir)).filter(this.#deps.owns);
  }

  ended(): Promise<readonly DriverSandbox[]> {
    const { driver } = this.#deps.hypervisor.format;
    const isEnded = async (dir: string) =>
      !(await isPaused(dir)) && (await findDriver(dir)) === driver;
    return this.#withoutProcess(undefined, (dir) => isEnded(dir).catch(() => false));
  }

  /** @param only the one sandbox to look at */
  async paused(only?: string): Promise<readonly DriverSandbox[]> {
    // A folder that cannot be read may have saved memory, which a start from its disk would drop.
    const mayBePaused = (dir: string) => isPaused(dir).catch(() => true);
    if (only !== undefined) return this.#withoutProcess(only, mayBePaused);
    const found = await this.#withoutProcess(undefined, mayBePaused, (sandbox) => {
      const { sandboxId: id, hasLostRecord } = sandbox;
      if (hasLostRecord === true || this.#paused.has(id) || this.#memory.isBusy(id)) return;
      if (!this.#memory.known().includes(id)) this.#paused.set(id, sandbox);
    });
    const ids = new Set(found.map(({ sandboxId }) => sandboxId));
    for (const id of this.#paused.keys()) if (!ids.has(id)) this.#paused.delete(id);
    return found;
  }

  async #readRecorded(name: string): Promise<DriverSandbox | undefined> {
    const dir = this.path(name);
    const [record, isDiskOnly] = await Promise.all([
      readVmRecord(dir),
      isPausedDiskOnly(dir).catch(() => false),
    ]);
    return record && { ...record.sandbox, ...(isDiskOnly && { isDiskOnly }) };
  }

  async #withoutProcess(
    only: string | undefined,
    isWanted: (dir: string) => Promise<boolean>,
    onFound?: (sandbox: DriverSandbox) => void,
  ): Promise<readonly DriverSandbox[]> {
    const living = new Set((await this.living(only)).map(({ sandbox }) => sandbox.sandboxId));
    const found: DriverSandbox[] = [];
    const all = only === undefined ? await this.#listOwnFolders() : [only];
    const names = all.filter((name) => !living.has(name));
    const wanted = await mapInBatches(names, (name) => isWanted(this.path(name)));
    for (const name of names.filter((_, at) => wanted[at])) {
      const recorded = this.#paused.get(name) ?? (await this.#readRecorded(name));
      const { pid: _ended, ...sandbox } =
        recorded?.sandboxId === name ? recorded : withoutRecord(name, VM_RECORD);
      onFound?.(sandbox);
      found.push(sandbox);
    }
    return found;
  }
}
