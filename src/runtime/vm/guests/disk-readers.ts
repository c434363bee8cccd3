/**
 * Reads files from the disks of stopped sandboxes. The host never mounts such a disk: a small guest
 * without a network does, over a temporary overlay, and ends when nobody has read for a while.
 */
import { rm } from "node:fs/promises";
import { join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  AppError,
  errorText,
  isAppError,
  withTimeLimit,
  type GuestFiles,
  type GuestSpec,
  type Random,
  type SandboxLimits,
  type StoppedFilesOptions,
} from "../../../domain/index.ts";
import { AgentClient } from "../../agent/agent-client.ts";
import { AgentConnection } from "../../agent/agent-connection.ts";
import { awaitAgent, startGuest } from "../../agent/guest-start.ts";
import { resetFolder } from "../folders/snapshot-folders.ts";
import { findStoppedDisk } from "../folders/stopped-disk.ts";
import { readVmRecord } from "../folders/vm-folder.ts";
import { limitToRootDisk } from "./root-disk-files.ts";
import { retryBoot, type BootAttempt } from "./boot-retry.ts";
import { readConsole } from "./console.ts";
import { unlessImageIsMissing } from "./missing-image.ts";
import type { BootedVm, VmDeps } from "../hypervisor.ts";
import { toGuestLimit } from "../guest-limit.ts";

/** For each worker. Bounds the memory of these guests, which the admission of sandboxes does not reserve. */
const MAX_READERS = 4;
/** A reader ends between one and two of these periods after its last use. */
const IDLE_MS = 30_000;
/** From the agent's first response to the idle command. */
const START_MS = 120_000;

const READER: Omit<GuestSpec, "memoryMib"> = {
  command: [],
  args: [],
  env: [],
  workingDir: "/",
  cpuMillis: 1_000,
  exposedPorts: [],
  isolated: true,
};

type ReaderDeps = VmDeps & { readonly random: Random };

interface Reader {
  readonly dir: string;
  readonly abort: AbortController;
  readonly booted: Promise<{ vm: BootedVm; client: AgentClient }>;
  /** Requests and streams that are under way. */
  users: number;
  wasUsed: boolean;
  limits?: SandboxLimits;
}

export class DiskReaders {
  readonly #deps: ReaderDeps;
  /** By sandbox id, the least recently used first. */
  readonly #readers = new Map<string, Reader>();
  #started = 0;

  constructor(deps: ReaderDeps) {
    this.#deps = deps;
  }

  owns = (dir: string): boolean => [...this.#readers.values()].some((reader) => reader.dir === dir);

  files(sandboxId: string, { mountPaths = [], limits = {} }: StoppedFilesOptions): GuestFiles {
    return limitToRootDisk(sandboxId, this.#openFiles(sandboxId, limits), async () => {
      // The boot reports a record that cannot be read.
      const record = await readVmRecord(join(this.#deps.sandboxesDir, sandboxId));
      const diskPaths = (record?.sandbox.volumes ?? []).flatMap(
        ({ mountPath, mounts }) => mounts?.map(({ path }) => path) ?? mountPath,
      );
      return [...mountPaths, ...diskPaths];
    });
  }

  /** The first call of a method boots the guest. */
  #openFiles(sandboxId: string, limits: SandboxLimits): GuestFiles {
    const use = async <T>(work: (client: AgentClient) => Promise<T>): Promise<T> => {
      const { client, release } = await this.#acquire(sandboxId, limits);
      return work(client).finally(release);
    };
    const stream = async (
      open: (client: AgentClient) => Promise<AsyncGenerator<Uint8Array, void>>,
    ) => {
      const { client, release } = await this.#acquire(sandboxId, limits);
      try {
        return releaseAtEnd(await open(client), release);
      } catch (error) {
        release();
        throw error;
      }
    };
    return {
      stat: (path) => use((client) => client.stat(path)),
      read: (path) => stream((client) => client.read(path)),
      pack: (path) => stream((client) => client.pack(path)),
      folders: { list: (path, options) => use((client) => client.folders.list(path, options)) },
    };
  }

  /** Ends the sandbox's reader, and with it the reads that are under way. */
  async close(sandboxId: string): Promise<void> {
    const reader = this.#readers.get(sandboxId);
    if (reader === undefined) return;
    this.#readers.delete(sandboxId);
    const what = `sandbox ${sandboxId} was started or deleted while its disk was being read`;
    reader.abort.abort(new AppError("sandbox_unavailable", what));
    await (await reader.booted.catch(() => undefined))?.vm.kill();
    await rm(reader.dir, { recursive: true, force: true });
  }

  async closeAll(): Promise<void> {
    await Promise.all([...this.#readers.keys()].map((sandboxId) => this.close(sandboxId)));
  }

  async #acquire(
    sandboxId: string,
    limits: SandboxLimits,
  ): Promise<{ client: AgentClient; release: () => void }> {
    const reader = this.#readers.get(sandboxId) ?? this.#open(sandboxId);
    this.#readers.delete(sandboxId);
    this.#readers.set(sandboxId, reader);
    reader.users++;
    const release = () => {
      reader.users--;
      reader.wasUsed = true;
    };
    const { vm, client } = await reader.booted;
    if (!isDeepStrictEqual(limits, reader.limits ?? {})) {
      await vm.limitDisks(limits).catch((error: unknown) => {
        release();
        throw error;
      });
      reader.limits = limits;
    }
    return { client, release };
  }

  /** @throws AppError too_many_requests */
  #open(sandboxId: string): Reader {
    if (this.#readers.size >= MAX_READERS) {
      const unused = [...this.#readers].find(([, { users }]) => users === 0);
      if (unused === undefined) {
        const what = `this node reads the disks of too many stopped sandboxes already: retry later`;
        throw new AppError("too_many_requests", what);
      }
      this.#drop(...unused);
    }
    const dir = join(this.#deps.sandboxesDir, `.read-${++this.#started}-${sandboxId}`);
    const abort = new AbortController();
    const booted = this.#boot(sandboxId, dir, abort.signal);
    const reader: Reader = { dir, abort, booted, users: 0, wasUsed: false };
    const drop = () => this.#drop(sandboxId, reader);
    void booted.then(({ vm }) => vm.process.exited).then(drop, drop);
    void this.#awaitIdle(reader).then(drop, () => undefined);
    return reader;
  }

  async #awaitIdle(reader: Reader): Promise<void> {
    do {
      reader.wasUsed = false;
      await this.#deps.clock.sleep(IDLE_MS, { signal: reader.abort.signal });
    } while (isInUse(reader));
  }

  #drop(sandboxId: string, reader: Reader): void {
    if (this.#readers.get(sandboxId) !== reader) return;
    this.close(sandboxId).catch((error: unknown) => {
      const fields = { sandbox_id: sandboxId, err: error };
      this.#deps.log.warn("the guest that read a sandbox's disk could not be removed", fields);
    });
  }

  #boot(sandboxId: string, dir: string, signal: AbortSignal): Reader["booted"] {
    const diskNote = (pid: number) => this.#deps.hypervisor.diskNote?.(pid);
    return retryBoot({ ...this.#deps, signal, diskNote }, (attempt) =>
      this.#bootOnce(sandboxId, dir, attempt, signal),
    );
  }

  async #bootOnce(
    sandboxId: string,
    dir: string,
    attempt: BootAttempt,
    signal: AbortSignal,
  ): Reader["booted"] {
    const { hypervisor, sandboxesDir, clock, random } = this.#deps;
    const disk = await findStoppedDisk(hypervisor, sandboxId, join(sandboxesDir, sandboxId));
    const { rootfsPath, diskBytes } = disk.record.origin;
    const launcher = await hypervisor.launcher();
    const assets = await hypervisor.assets();
    const guest = { ...READER, memoryMib: assets.record.min_memory_mib };
    const config = {
      templateId: disk.record.sandbox.templateId,
      guest,
      assets,
      rootfsPath,
      disk: disk.location,
      diskBytes,
      guestPorts: [],
      isNeverSaved: true,
      isVerbose: attempt.isVerbose,
    } as const;
    await resetFolder(dir);
    const vm = await launcher.boot(config, dir, signal);
    const console = readConsole(vm.process.console, () => undefined);
    const onLog = () => undefined;
    const connection = new AgentConnection(vm.process.agent, { clock, random, onLog });
    signal.addEventListener("abort", () => connection.close(), { once: true });
    const diskNote = () => hypervisor.diskNote?.(vm.process.id.pid);
    let missing: AppError | undefined;
    unlessImageIsMissing(
      { clock, templateId: config.templateId, diskNote },
      connection.closed,
    ).catch((error: unknown) => isAppError(error) && connection.close((missing = error)));
    try {
      signal.throwIfAborted();
      const lost = connection.closed.then(() => Promise.reject(new Error("the guest has ended")));
      lost.catch(() => undefined);
      await attempt.watch(
        vm.process,
        Promise.race([awaitAgent(connection, vm.subnet, this.#deps), lost]),
      );
      const limit = toGuestLimit("start", { clock, signal, ms: START_MS });
      await withTimeLimit(Promise.race([startGuest(connection, guest), lost]), limit);
      return { vm, client: await AgentClient.of(connection) };
    } catch (cause) {
      await vm.kill();
      signal.throwIfAborted();
      const known = isAppError(cause, "guest_boot_failed") ? cause : missing;
      const why =
        known !== undefined
          ? known.message
          : console.tail().slice(-3).join("; ") || errorText(cause);
      const what = `the disk of sandbox ${sandboxId} cannot be read: ${why}`;
      throw new AppError("sandbox_unavailable", what);
    }
  }
}

const isInUse = ({ users, wasUsed }: Reader): boolean => users > 0 || wasUsed;

/** Not a generator function, whose `finally` does not run when a reader leaves before it begins. */
function releaseAtEnd(
  parts: AsyncGenerator<Uint8Array, void>,
  release: () => void,
): AsyncGenerator<Uint8Array, void> {
  let isReleased = false;
  const finish = () => {
    if (!isReleased) release();
    isReleased = true;
  };
  const [next, end] = [parts.next.bind(parts), parts.return.bind(parts)];
  parts.next = async () => {
    try {
      const result = await next();
      if (result.done === true) finish();
      return result;
    } catch (error) {
      finish();
      throw error;
    }
  };
  parts.return = (value) => {
    finish();
    return end(value);
  };
  return parts;
}
