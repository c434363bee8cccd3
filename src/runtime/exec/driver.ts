/**
 * Supports any other hypervisor through an executable supplied by the operator, which is called
 * with a verb and JSON. The daemon keeps folders and records and checks readiness; the executable
 * only starts, snapshots and stops guests. It keeps no state outside the folders it is given.
 */
import { constants } from "node:fs";
import { copyFile, rm, stat } from "node:fs/promises";
import { join } from "node:path";
import {
  AppError,
  assertCapability,
  errorText,
  toCapabilities,
  unsupportedError,
  type Clock,
  type ComponentVersions,
  type DriverCapabilities,
  type DriverCapability,
  type DriverProbe,
  type DriverSandbox,
  type DriverSnapshot,
  type GuestAccess,
  type GuestSpec,
  type Log,
  type Random,
  type ReadManifest,
  type RuntimeDriver,
  type SnapshotExport,
  FROZEN_NOTE,
} from "../../domain/index.ts";
import { makeFolders, removeDurably } from "../../system/durable.ts";
import { findProblem } from "../vm/folders/data-paths.ts";
import {
  importError,
  incompleteSnapshot,
  snapshotIds,
  workFolder,
} from "../vm/folders/snapshot-folders.ts";
import { assertExecutable, Executable } from "./call.ts";
import { CAPABILITIES, FILE_NAME, type Capability } from "./contract.ts";
import { translateError } from "./failure.ts";
import { GuestSockets } from "./guest-socket.ts";
import { PidWatch } from "./pid-watch.ts";
import { toInstance } from "./sandbox-folder.ts";
import { ExecSandboxes } from "./sandboxes.ts";
import {
  measureFiles,
  publishSnapshot,
  readOwnSnapshot,
  readSnapshot,
  toSnapshotRequest,
} from "./snapshot-folder.ts";
import { bootTemplate } from "./template-boot.ts";
import { WorkFolders } from "./work-folders.ts";
import type { WorkQueues } from "../../system/work/work-queues.ts";

export interface ExecDeps {
  /** Absolute path of the executable. */
  readonly path: string;
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  readonly clock: Clock;
  readonly random: Random;
  readonly log: Log;
  readonly queues: WorkQueues;
  readonly readManifest: ReadManifest;
}

/**
 * The node's fact reads the versions every few seconds; this saves starting the executable each
 * time.
 */
const VERSIONS_KEPT_MS = 10_000;
/** Key that the daemon adds to the numbers of an export's description. */
const ROOTFS_BYTES = "rootfs_bytes";

/** The driver's capabilities that follow from those of the executable. */
const OPTIONAL_CAPABILITIES: Readonly<Record<Capability, readonly DriverCapability[]>> = {
  live_snapshot: ["snapshot"],
  rollback: ["rollback"],
  transfer: ["transfer"],
  remove_snapshot: [],
  network_rules: ["networkRules"],
};

type MakeOptions = Parameters<RuntimeDriver["makeSnapshot"]>[1];
type ImportInput = Parameters<RuntimeDriver["importSnapshot"]>[0];
interface Waits {
  readonly signal?: AbortSignal;
}

export class ExecDriver implements RuntimeDriver {
  readonly name = "exec";
  readonly capabilities: DriverCapabilities;
  readonly #deps: ExecDeps;
  readonly #executable: Executable;
  readonly #sandboxes: ExecSandboxes;
  readonly #sockets: GuestSockets;
  readonly #pids: PidWatch;
  readonly #runtime: string;
  readonly #offers: ReadonlySet<Capability>;
  readonly #closing = new AbortController();
  readonly #work: WorkFolders;
  readonly #detail: string;
  #failure: string | undefined;
  #versions: { readonly at: number; readonly found: ComponentVersions };

  private constructor(
    deps: ExecDeps,
    about: {
      executable: Executable;
      runtime: string;
      detail: string;
      offers: ReadonlySet<Capability>;
      versions: ComponentVersions;
    },
  ) {
    this.#deps = deps;
    this.#work = new WorkFolders({ ...deps, executable: about.executable });
    this.#executable = about.executable;
    this.#sockets = new GuestSockets(deps);
    this.#pids = new PidWatch(deps.queues);
    this.#runtime = about.runtime;
    this.#detail = about.detail;
    this.#offers = about.offers;
    const optional = [...about.offers].flatMap((offer) => OPTIONAL_CAPABILITIES[offer]);
    this.capabilities = toCapabilities(["runsGuests", "isolation", "guestAccess", ...optional]);
    this.#versions = { at: deps.clock.monotonic(), found: about.versions };
    this.#sandboxes = new ExecSandboxes({
      ...deps,
      executable: about.executable,
      runtime: about.runtime,
    });
  }

  /**
   * Queries the executable for its name, version and capabilities.
   * @throws AppError driver_unavailable, driver_failed
   */
  static async open(deps: ExecDeps): Promise<ExecDriver> {
    await assertExecutable(deps.path);
    const executable = new Executable(deps.path, deps.clock, deps.log);
    const { name, version, capabilities } = await executable.call("capabilities", {});
    const probed = await executable.call("probe", {});
    if (!probed.available) {
      throw new AppError("driver_unavailable", `${name} ${version}: ${probed.detail}`);
    }
    const offers = new Set(CAPABILITIES.filter((capability) => capabilities.includes(capability)));
    const { schema_version: _schema, ...versions } = await executable.call("versions", {});
    const detail = `${name} ${version}: ${probed.detail}`;
    return new ExecDriver(deps, { executable, runtime: name, detail, offers, versions });
  }

  /** Name, version and state of the executable, as text. */
  detail(): string {
    return this.#detail;
  }

  /** Why the latest request for the executable's versions failed, if it did. */
  failure(): string | undefined {
    return this.#failure;
  }

  async probe(options: Waits = {}): Promise<DriverProbe> {
    const { schema_version: _schema, ...probed } = await this.#executable.call(
      "probe",
      {},
      { signal: this.#until(options.signal) },
    );
    return probed;
  }

  /**
   * Returns the last known versions when the executable does not respond, because other nodes use
   * them to judge compatibility.
   */
  async versions(): Promise<ComponentVersions> {
    const { clock, log } = this.#deps;
    const now = clock.monotonic();
    if (now - this.#versions.at < VERSIONS_KEPT_MS) return this.#versions.found;
    this.#versions = { ...this.#versions, at: now };
    try {
      const { schema_version: _schema, ...found } = await this.#executable.call("versions", {});
      this.#versions = { at: now, found };
      this.#failure = undefined;
    } catch (error) {
      this.#failure = errorText(error);
      log.warn("the exec driver does not report its versions", { reason: this.#failure });
    }
    return this.#versions.found;
  }

  #until(signal: AbortSignal | undefined): AbortSignal {
    return AbortSignal.any([this.#closing.signal, ...(signal === undefined ? [] : [signal])]);
  }

  async #refreshVersions(): Promise<ComponentVersions> {
    this.#versions = { ...this.#versions, at: -Infinity };
    return this.versions();
  }

  async makeSnapshot(
    input: Parameters<RuntimeDriver["makeSnapshot"]>[0],
    options: MakeOptions = {},
  ): Promise<DriverSnapshot> {
    const { clock, log } = this.#deps;
    const signal = this.#until(options.signal);
    signal.throwIfAborted();
    return this.#work.use(workFolder(input.dir), async () =>
      bootTemplate({
        ...input,
        executable: this.#executable,
        runtime: this.#runtime,
        clock,
        log,
        signal,
        versions: await this.#refreshVersions(),
        onLog: options.onLog ?? (() => undefined),
        onStep: options.onStep ?? (() => undefined),
      }),
    );
  }

  async removeSnapshot({ dir }: DriverSnapshot): Promise<void> {
    // A damaged snapshot must be removable, too.
    const record = await readSnapshot(dir).catch(() => undefined);
    if (record !== undefined && this.#offers.has("remove_snapshot")) {
      await this.#executable.call("remove", { snapshot: toSnapshotRequest(dir, record) });
    }
    await removeDurably(dir);
  }

  verifySnapshot({ dir }: DriverSnapshot, mayBlock?: boolean): Promise<string | undefined> {
    return findProblem(readOwnSnapshot(dir, this.#runtime, mayBlock));
  }

  async restore(
    input: Parameters<RuntimeDriver["restore"]>[0],
    options: Waits = {},
  ): Promise<DriverSandbox> {
    if ((input.volumes ?? []).length > 0) assertCapability(this, "volumes");
    const sandbox = await this.#sandboxes.restore(input, this.#until(options.signal));
    this.#pids.follow(sandbox);
    return sandbox;
  }

  watchExits(listener: (sandboxId: string, pid: number) => void): void {
    this.#pids.listener = listener;
  }

  async snapshotSandbox(
    input: Parameters<RuntimeDriver["snapshotSandbox"]>[0],
    options: Waits = {},
  ): Promise<DriverSnapshot> {
    assertCapability(this, "snapshot");
    const signal = this.#until(options.signal);
    return this.#work.use(workFolder(input.dir), () => this.#sandboxes.snapshot(input, signal));
  }

  async rollback(
    input: Parameters<RuntimeDriver["rollback"]>[0],
    options: Waits = {},
  ): Promise<DriverSandbox> {
    assertCapability(this, "rollback");
    return this.#sandboxes.rollback(input, this.#until(options.signal));
  }

  // The contract has no verbs for these operations: only the executable knows where the disk is.
  flattenSnapshot = () => Promise.reject(unsupportedError(this.name, "commit"));
  copySnapshot = () => Promise.reject(unsupportedError(this.name, "copySnapshot"));
  pause = () => Promise.reject(unsupportedError(this.name, "pause"));
  resume = () => Promise.reject(unsupportedError(this.name, "pause"));
  fork = () => Promise.reject(unsupportedError(this.name, "fork"));
  commandLog = () => Promise.reject(unsupportedError(this.name, "commandLog"));
  paused = () => Promise.resolve([]);

  async exportSnapshot(
    { dir, ...ids }: DriverSnapshot,
    options: Waits = {},
  ): Promise<SnapshotExport> {
    assertCapability(this, "transfer");
    const record = await readOwnSnapshot(dir, this.#runtime).catch((cause: unknown) => {
      throw incompleteSnapshot(ids, cause);
    });
    const snapshot = toSnapshotRequest(dir, record);
    const signal = this.#until(options.signal);
    const response = await this.#executable
      .call("export", { snapshot }, { signal })
      .catch((error: unknown) => {
        const meanings = { snapshot_unusable: "snapshot_not_found" } as const;
        throw translateError(error, "snapshot_failed", `${dir} cannot be exported`, meanings);
      });
    const files = [];
    for (const name of response.files) {
      const path = join(dir, name);
      files.push({ name, path, ...(await this.#deps.readManifest(path, { signal })) });
    }
    return { description: { ...response.description, [ROOTFS_BYTES]: record.rootfs_bytes }, files };
  }

  async importSnapshot(input: ImportInput, options: Waits = {}): Promise<DriverSnapshot> {
    assertCapability(this, "transfer");
    const work = workFolder(input.dir);
    return this.#work.use(work, async () => {
      const signal = this.#until(options.signal);
      try {
        return await this.#import(input, work, signal);
      } catch (cause) {
        await rm(work, { recursive: true, force: true });
        if (signal.aborted) throw signal.reason;
        throw importError(input, cause);
      }
    });
  }

  async #import(input: ImportInput, work: string, signal: AbortSignal): Promise<DriverSnapshot> {
    const { versions, rootfsPath, dir } = input;
    const { [ROOTFS_BYTES]: rootfsBytes, ...description } = input.description;
    if ((await stat(rootfsPath)).size !== rootfsBytes) {
      throw new Error("the root filesystem is not the one that the snapshot is based on");
    }
    await rm(work, { recursive: true, force: true });
    const from = join(work, "snapshot");
    await makeFolders(from, 0o700);
    for (const { name, path } of input.files) {
      signal.throwIfAborted();
      if (!FILE_NAME.test(name))
        throw new Error(`${JSON.stringify(name)} is not a valid file name`);
      // Copied, not linked, because an executable may change the files it is given.
      await copyFile(path, join(from, name), constants.COPYFILE_FICLONE);
    }
    const snapshot = { dir: from, files: input.files.map(({ name }) => name), description };
    const request = { snapshot, rootfs_path: rootfsPath };
    const response = await this.#executable.call("import", request, { signal });
    await measureFiles(from, response.files);
    const bytes = await publishSnapshot(from, dir, {
      runtime: this.#runtime,
      rootfs_path: rootfsPath,
      description: response.description,
      versions,
      files: response.files,
    });
    await rm(work, { recursive: true, force: true });
    return { ...snapshotIds(input), driver: "exec", dir, versions, bytes, timings: {} };
  }

  remove(sandboxId: string): Promise<void> {
    this.#pids.forget(sandboxId);
    return this.#sandboxes.remove(sandboxId);
  }

  async list(): Promise<readonly DriverSandbox[]> {
    const found = await this.#sandboxes.list();
    for (const sandbox of found) this.#pids.follow(sandbox);
    return found;
  }

  ended(): Promise<readonly DriverSandbox[]> {
    return this.#sandboxes.ended();
  }

  /**
   * Stops instances whose folders belong to no sandbox. If an instance cannot be stopped, its
   * folder is kept for the next attempt.
   */
  async reap(known: ReadonlySet<string> = new Set()): Promise<readonly number[]> {
    return [...(await this.#sandboxes.reap(known)), ...(await this.#work.reap())];
  }

  async usage() {
    const found = await this.list();
    const frozen = new Set(
      found.flatMap(({ sandboxId, note }) => (note === FROZEN_NOTE ? sandboxId : [])),
    );
    const instances = (await this.#sandboxes.instances()).filter(({ id }) => !frozen.has(id));
    const response = await this.#executable.call("usage", { instances });
    return {
      sandboxes: found.length,
      processes: response.processes,
      memoryBytes: response.memory_bytes,
    };
  }

  /** The contract has no pre-started processes. */
  warm(): Promise<void> {
    return Promise.resolve();
  }

  async setNetwork(sandboxId: string, guest: GuestSpec): Promise<void> {
    assertCapability(this, "networkRules");
    await this.#sandboxes.setNetwork(sandboxId, guest, this.#until(undefined));
  }

  setFrozen(sandboxId: string, isFrozen: boolean): Promise<void> {
    return this.#sandboxes.setFrozen(sandboxId, isFrozen, this.#until(undefined));
  }

  guest(sandboxId: string): Promise<GuestAccess> {
    const dir = join(this.#deps.sandboxesDir, sandboxId);
    return this.#sockets.guest(sandboxId, toInstance(sandboxId, dir).dir);
  }

  async close(options: { keepSandboxes: boolean }): Promise<void> {
    this.#sockets.close();
    this.#pids.close();
    this.#closing.abort(new AppError("daemon_draining", "the runtime driver is closed"));
    await this.#work.close();
    await this.#sandboxes.settled();
    if (options.keepSandboxes) return;
    for (const { id } of await this.#sandboxes.instances()) await this.remove(id);
  }
}
