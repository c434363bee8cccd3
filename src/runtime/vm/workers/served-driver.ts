/** Runs the driver for a worker's sandboxes, and serves it to the main thread. */
import type {
  Clock,
  GuestLog,
  Log,
  LogPart,
  PoolKind,
  Random,
  RuntimeDriver,
  WithSpace,
} from "../../../domain/index.ts";
import type { ContentChange } from "../../../storage/index.ts";
import type { Remote } from "../../../system/threads/remote.ts";
import type { AgentClient } from "../../agent/agent-client.ts";
import type { DiskIo } from "../../disk/layer-file.ts";
import { LayeredDisks } from "../../disk/layered-disks.ts";
import { MemoryDigests } from "../../memory/memory-digests.ts";
import { createVmDriver, type VmDriver } from "../driver.ts";
import type { Hypervisor } from "../hypervisor.ts";
import { NewFolders } from "./new-folders.ts";
import type { NodeServices } from "./node-services.ts";
import { ServedGuest } from "./served-guest.ts";
import {
  RemoteContent,
  RemoteLocks,
  createRemoteLog,
  createRemoteMacs,
} from "./service-clients.ts";
import { StatusReports } from "./status-reports.ts";
import { WorkQueues } from "../../../system/work/work-queues.ts";

const MAX_UNREAD_LINES = 10_000;

/** The plain data with which a worker starts. */
export interface WorkerSetup {
  readonly sandboxesDir: string;
  readonly templatesDir: string;
  readonly buildsDir?: string;
  readonly macsDir?: string | undefined;
  readonly poolConcurrency: number;
  readonly keepsCaches?: boolean | undefined;
}

/** What each thread has for itself. */
export interface WorkerEffects extends DiskIo {
  readonly clock: Clock;
  readonly random: Random;
}

type CreateHypervisor = (deps: {
  readonly log: Log;
  readonly layeredDisks: LayeredDisks;
  readonly memoryDigests: MemoryDigests;
}) => Hypervisor;

/** The options of a start. The main thread keeps the turn, so that it ends with the worker too. */
export interface StartOptions {
  readonly signal: AbortSignal | undefined;
  readonly turn: { readonly take: () => Promise<void>; readonly end: () => void } | undefined;
  readonly refusals?: Remote<{ onRefusal: GuestLog }> | undefined;
  readonly withSpace?: WithSpace | undefined;
}

function toDriverOptions({ signal, turn, refusals, withSpace }: StartOptions) {
  let hasEnded = false;
  const endTurn = (): void => {
    if (!hasEnded) turn?.end();
    hasEnded = true;
  };
  return {
    withSpace,
    ...(signal && { signal }),
    ...(turn && { awaitTurn: () => turn.take().then(() => endTurn) }),
    ...(refusals && { onRefusal: (line: string) => refusals.onRefusal.notify(line) }),
  };
}

/** The main thread calls `driver` itself where arguments and results can be sent as they are. */
export class ServedDriver {
  readonly driver: VmDriver;
  readonly locks: RemoteLocks;
  readonly newFolders: NewFolders;
  readonly #clock: Clock;
  readonly #content: RemoteContent;
  readonly #reports: StatusReports;
  readonly #owned = new Set<string>();
  readonly #guests = new WeakMap<AgentClient, ServedGuest>();
  readonly #followers = new Map<number, AbortController>();

  constructor(
    { poolConcurrency, keepsCaches, macsDir, ...dirs }: WorkerSetup,
    services: Remote<NodeServices>,
    { clock, random, ...io }: WorkerEffects,
    createHypervisor: CreateHypervisor,
  ) {
    const { events } = services;
    const log = createRemoteLog(services);
    const queues = new WorkQueues({ clock, log });
    const locks = (this.locks = new RemoteLocks(services));
    const content = (this.#content = new RemoteContent(services));
    const macs = macsDir === undefined ? undefined : createRemoteMacs(services, macsDir);
    const layeredDisks = new LayeredDisks({ ...io, content, macs, locks, random });
    const memoryDigests = new MemoryDigests(io.readManifest, services.digests, (digest) =>
      events.repair(digest),
    );
    let scratchDisk: string | undefined;
    const worker = {
      poolConcurrency,
      owns: (sandboxId: string) => this.#owned.has(sandboxId),
      dropWarmVms: (dir: string) => events.dropWarmVms(dir),
      fetchBase: (name: string) => events.fetchBase(name),
      onBasesChange: () => events.onBasesChange.notify(),
      onBasesRemoved: () => events.onBasesRemoved.notify(),
      prepareScratchDisk: async () => (scratchDisk ??= await events.prepareScratchDisk()),
    };
    const driver = createVmDriver(
      { ...dirs, clock, random, log, queues, readManifest: io.readManifest, worker, keepsCaches },
      createHypervisor({ log, layeredDisks, memoryDigests }),
    );
    driver.watchExits((sandboxId, pid) => events.onExit.notify(sandboxId, pid));
    driver.layers.onChange((key) => events.onDiskChange.notify(key));
    driver.sleep.onDemand((sandboxId) => events.wake(sandboxId));
    this.driver = driver;
    this.newFolders = new NewFolders(dirs.sandboxesDir);
    this.#clock = clock;
    this.#reports = new StatusReports({ driver, queues, services, owned: this.#owned });
  }

  assign(sandboxIds: readonly string[]): void {
    for (const id of sandboxIds) this.#owned.add(id);
  }

  unassign(sandboxId: string): void {
    this.#owned.delete(sandboxId);
    this.#reports.forget(sandboxId);
  }

  applyContent(changes: readonly ContentChange[]): void {
    this.#content.apply(changes);
    if (changes.some((change) => "digest" in change)) this.#reports.send();
  }

  /** Leaves lines out while the main thread is far behind a guest that writes without end. */
  makeSnapshot: VmDriver["makeSnapshot"] = (input, options = {}) => {
    const send: ((line: string) => unknown) | undefined = options.onLog;
    let unread = 0;
    const onRead = () => unread--;
    const onLog = (line: string): void => {
      if (unread >= MAX_UNREAD_LINES) return;
      unread++;
      Promise.resolve(send?.(line)).then(onRead, onRead);
    };
    return this.driver.makeSnapshot(input, { ...options, onLog });
  };

  /** @returns also the pool that can serve such starts */
  async restore(input: Parameters<RuntimeDriver["restore"]>[0], options: StartOptions) {
    let kind: PoolKind | undefined;
    const onPoolKind = (found: PoolKind | undefined) => (kind = found);
    const sandbox = await this.driver.restore(input, { ...toDriverOptions(options), onPoolKind });
    return { sandbox, kind };
  }

  restart(input: Parameters<VmDriver["restart"]>[0], options: StartOptions) {
    return this.driver.restart(input, toDriverOptions(options));
  }

  list: VmDriver["list"] = () => this.driver.list().finally(() => this.#reports.send());

  setNetwork: VmDriver["setNetwork"] = (id, guest) =>
    this.driver.setNetwork(id, guest).finally(() => this.#reports.send([id]));

  async guest(sandboxId: string) {
    const client = await this.driver.guest(sandboxId);
    const served = this.#guests.get(client) ?? new ServedGuest(client, this.#clock);
    this.#guests.set(client, served);
    return served.describe();
  }

  /** @param id by which the main thread ends this with `unfollowLog` */
  followLog(id: number, sandboxId: string, listener: Remote<{ onPart(part: LogPart): void }>) {
    const follower = new AbortController();
    this.#followers.set(id, follower);
    const onPart = (part: LogPart) => listener.onPart.notify(part);
    return this.driver.commandLog(sandboxId, { onPart, signal: follower.signal });
  }

  unfollowLog(id: number): void {
    this.#followers.get(id)?.abort();
    this.#followers.delete(id);
  }

  close: VmDriver["close"] = (options) => {
    this.#reports.close();
    return this.driver.close(options);
  };
}
