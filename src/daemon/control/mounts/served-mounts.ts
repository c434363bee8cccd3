/** Gives this node's guests the volumes whose disks other guests have, and keeps them connected. */
import { createHash } from "node:crypto";
import { posix } from "node:path";
import {
  type GuestAccess,
  type GuestLinks,
  KeyedLock,
  type RuntimeDriver,
  type SandboxInfo,
  type SandboxMount,
  backoffMs,
  toErrorCode,
  errorText,
  hasProcess,
  isAppError,
  listInnerPaths,
  listServedMounts,
  qualifiedName,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import {
  type Channel,
  MAX_SILENCE_MS,
  MountRelay,
  RECONNECT,
  type RelayStart,
} from "./mount-relay.ts";
import { SubpathGuard } from "./subpath-guard.ts";
import type { OpenRequest, VolumeChannel } from "./volume-channel.ts";
import { type VolumeClientDeps, openVolumeChannel } from "./volume-client.ts";
import { mayFill } from "../volumes/assign-disks.ts";

const MAX_MOUNT_LIST_BYTES = 1_048_576;
/** Errors while a disk is between two guests or nodes. */
const PASSING: readonly string[] = [
  "sandbox_unavailable",
  "sandbox_not_found",
  "wrong_status",
  "volume_busy",
  "move_in_progress",
  "project_suspended",
];

export interface ServedMountsDeps
  extends VolumeClientDeps, NodeDeps<"queues" | "hub" | "log" | "projectSuspensions"> {
  readonly sandboxes: Pick<Sandboxes, "list" | "read" | "isStopping">;
  readonly driver: Pick<RuntimeDriver, "guest">;
}

/** Served volumes are mounted before host folders, and only after every volume is filled. */
async function hasServedMounts(guest: GuestAccess): Promise<boolean> {
  let list = "";
  for await (const bytes of await guest.read("/proc/1/mounts")) {
    if ((list += Buffer.from(bytes).toString()).length > MAX_MOUNT_LIST_BYTES) return true;
  }
  return /^client \S+ fuse /m.test(list);
}

/** Returns the folder that a mount is about to cover, if the image has one. */
async function findImageFolder(guest: GuestAccess, path: string): Promise<string | undefined> {
  const found = await guest.stat(path).catch((error: unknown) => {
    if (!isAppError(error, "file_not_found")) throw error;
  });
  return found?.type === "folder" ? posix.resolve(path, "..", found.target ?? path) : undefined;
}

const toOpenRequest = ({ project }: SandboxInfo, mount: SandboxMount): OpenRequest => ({
  key: qualifiedName(project, mount.name),
  read_only: mount.read_only ?? false,
});

/** Stands for the guest of a paused or sleeping sandbox. */
const NO_GUEST: Pick<GuestLinks, "attachFolder"> = {
  attachFolder: () => ({
    send: () => undefined,
    backlog: () => 0,
    drained: () => Promise.resolve(),
    closed: Promise.resolve(),
    close: () => undefined,
  }),
};

/** Reports whether the sandbox's programs will continue, with their locks and open files. */
const keepsPrograms = ({ status, pause_mode }: SandboxInfo): boolean =>
  status !== "STOPPED" && !(status === "PAUSED" && pause_mode === "filesystem");

export class ServedMounts {
  readonly #deps: ServedMountsDeps;
  /** By sandbox: a relay for each served mount. */
  readonly #relays = new Map<string, MountRelay[]>();
  /** By sandbox: relays without a link to the guest, which keep the locks and open files of a paused sandbox. */
  readonly #detached = new Map<string, readonly MountRelay[]>();
  /** By sandbox and path. A guard outlasts a pause, after which it would have to search for nodes. */
  readonly #guards = new Map<string, Map<string, SubpathGuard>>();
  readonly #lock = new KeyedLock();
  /** Connects guests again after a pause, a move or a restart of the daemon. */
  readonly #queue: WorkQueue;
  #isStopped = false;

  constructor(deps: ServedMountsDeps) {
    this.#deps = deps;
    this.#queue = deps.queues.create({
      name: "served-mounts",
      concurrency: Infinity,
      retry: RETRY.bulk,
      list: () => deps.sandboxes.list().map(({ sandbox_id }) => sandbox_id),
      watch: () => [
        deps.hub.subscribe(({ type, subject, node_id, data }) => {
          if (type !== "sandbox" || node_id !== undefined) return;
          if (data["moved_to"] !== undefined) return this.#leaveSessions(subject);
          this.#settleSessions(subject);
          if (this.#findServed(subject)) this.#queue.hurry(subject);
        }),
      ],
      isDue: (id) => this.#findServed(id) !== undefined,
      run: (id) => this.#lock.run(id, () => this.#connect(id, "reconnect")),
    });
  }

  /** @returns the function that stops all relays; the guests keep their requests for the next daemon */
  start(): () => Promise<void> {
    for (const info of this.#deps.sandboxes.list()) this.#adoptPaused(info);
    this.#queue.start();
    return async () => {
      void this.#queue.stop();
      for (const [id, relays] of this.#relays) if (this.#findServed(id)) this.#close(id, relays);
      this.#isStopped = true;
      for (const id of this.#detached.keys()) this.#disconnect(id);
    };
  }

  /**
   * Resolves when the guest has the mounts that other guests serve.
   * @param options.isNew the guest has just booted, so its image may fill an empty volume
   */
  async place(id: string, { isNew = false } = {}): Promise<void> {
    const info = this.#findServed(id);
    if (info === undefined) return;
    // A running command must not write through `fill` to a volume that it may only read.
    const mode = isNew || info.main?.pending === true ? "fill" : "mount";
    await this.#lock.run(id, () => this.#connect(id, mode));
  }

  /** Fills the empty volumes that a new container gets served, without mounting them. */
  async fill(id: string): Promise<void> {
    const info = this.#findServed(id);
    if (info === undefined) return;
    await this.#lock.run(id, async () => {
      if (this.#relays.has(id)) return;
      const guest = await this.#deps.driver.guest(id);
      for (const mount of listServedMounts(info).filter((mount) => mayFill(info, mount))) {
        try {
          if (await findImageFolder(guest, mount.path))
            (await this.#open(info, mount, guest)).close();
        } catch {
          // The guest with the disk may be paused. The start tries again, and reports a failure.
        }
      }
    });
  }

  #adoptPaused(info: SandboxInfo): void {
    const isSaved = info.status === "PAUSED" || info.asleep_since !== undefined;
    const mounts = isSaved && keepsPrograms(info) ? listServedMounts(info) : [];
    const relays = mounts.map((mount) => this.#attach(info, NO_GUEST, mount, { isAdopted: true }));
    if (relays.length > 0) this.#detached.set(info.sandbox_id, relays);
  }

  #findServed = (id: string): SandboxInfo | undefined =>
    this.#deps.sandboxes
      .list([id])
      .find((info) => hasProcess(info) && listServedMounts(info).length > 0);

  async #connect(id: string, mode: "reconnect" | "mount" | "fill"): Promise<void> {
    const info = this.#findServed(id);
    if (info === undefined || this.#relays.has(id)) return;
    const guest = await this.#deps.driver.guest(id);
    const isMounted = await hasServedMounts(guest);
    // A guest gets the mounts at its first use, because it may yet get the disks at its start.
    if (!isMounted && mode === "reconnect") return;
    const mounts = listServedMounts(info);
    const channels: VolumeChannel[] = [];
    const relays: MountRelay[] = [];
    const earlier = (isMounted && this.#detached.get(id)) || [];
    if (isMounted) this.#detached.delete(id);
    else this.#disconnect(id);
    this.#relays.set(id, relays);
    if (!isMounted) this.#guards.delete(id);
    try {
      for (const mount of isMounted ? [] : mounts) {
        const fills = mode === "fill" && mayFill(info, mount);
        channels.push(await this.#retry(() => this.#open(info, mount, fills ? guest : undefined)));
      }
      for (const [at, mount] of mounts.entries()) {
        const [channel, previous] = [channels[at], earlier[at]];
        const start: RelayStart = (channel && { channel }) ??
          (previous && { previous }) ?? { isAdopted: true };
        const relay = this.#attach(info, guest.links, mount, start);
        relays.push(relay);
        void relay.link.closed.then(() => this.#close(id, relays));
        await guest.links.awaitFolders([mount]);
      }
    } catch (error) {
      for (const channel of channels) channel.close();
      relays.push(...earlier.slice(relays.length));
      this.#close(id, relays);
      throw error;
    }
  }

  async #retry(open: () => Promise<VolumeChannel>): Promise<VolumeChannel> {
    const { clock } = this.#deps;
    const deadline = clock.monotonic() + MAX_SILENCE_MS;
    for (let failures = 1; ; failures++) {
      try {
        return await open();
      } catch (error) {
        if (!PASSING.includes(toErrorCode(error)) || clock.monotonic() > deadline) throw error;
      }
      await clock.sleep(backoffMs(RECONNECT, failures));
    }
  }

  /** @param source the guest whose image fills the volume if that is empty */
  async #open(
    info: SandboxInfo,
    mount: SandboxMount,
    source?: GuestAccess,
  ): Promise<VolumeChannel> {
    const { path, subpath } = mount;
    const request = toOpenRequest(info, mount);
    const folder = source && (await findImageFolder(source, path));
    if (source === undefined || folder === undefined) return openVolumeChannel(this.#deps, request);
    const skip = this.#listInner(info, path).map((inner) => posix.relative(path, inner));
    return openVolumeChannel(this.#deps, { ...request, fill: { skip, subpath } }, () =>
      source.pack(folder),
    );
  }

  #attach(info: SandboxInfo, links: typeof NO_GUEST, mount: SandboxMount, start: RelayStart) {
    const { clock, log, sandboxes } = this.#deps;
    const { name, path, subpath, read_only } = mount;
    // The guard resolves the subpath, so the guest needs only a name.
    const folder = { path, subpath: subpath && "subpath", read_only, is_volume: true };
    const guard = this.#findGuard(info.sandbox_id, mount);
    const confine = (opened: Channel) =>
      guard?.confine(opened, () => relay.noteProgress()) ?? opened;
    const request = toOpenRequest(info, mount);
    const relay: MountRelay = new MountRelay(
      {
        clock,
        key: createHash("sha256").update(`${info.sandbox_id} ${info.created_at} ${path}`).digest(),
        attach: (onRequest) => links.attachFolder(folder, this.#listInner(info, path), onRequest),
        connect: ({ isOptional } = { isOptional: false }) =>
          openVolumeChannel(this.#deps, { ...request, is_optional: isOptional }).then(confine),
        isStopping: () => sandboxes.isStopping(info.sandbox_id),
        isSuspended: () => this.#deps.projectSuspensions?.isSuspended(info) === true,
        onFailure(cause) {
          const fields = { sandbox_id: info.sandbox_id, volume: name, reason: errorText(cause) };
          log.warn("a shared volume cannot be reached, so its sandbox gets I/O errors", fields);
        },
      },
      "channel" in start ? { channel: confine(start.channel) } : start,
    );
    return relay;
  }

  #findGuard(id: string, { path, subpath }: SandboxMount): SubpathGuard | undefined {
    if (subpath === undefined) return undefined;
    const guards = this.#guards.get(id) ?? new Map<string, SubpathGuard>();
    const guard = guards.get(path) ?? new SubpathGuard(subpath);
    this.#guards.set(id, guards.set(path, guard));
    return guard;
  }

  /** Served mounts inside the path are left out, because they are mounted later. */
  #listInner(info: SandboxInfo, path: string): string[] {
    const served = listServedMounts(info).map((mount) => mount.path);
    const { guest } = this.#deps.sandboxes.read(info.sandbox_id).spec;
    return listInnerPaths(info, guest, path).filter((inner) => !served.includes(inner));
  }

  #settleSessions(id: string): void {
    const relays = this.#detached.get(id);
    const [info] = this.#deps.sandboxes.list([id]);
    if (info === undefined || info.status === "STOPPED") this.#guards.delete(id);
    if (relays === undefined || this.#isStopped) return this.#disconnect(id);
    if (info === undefined || !keepsPrograms(info) || listServedMounts(info).length === 0) {
      void Promise.all(relays.map((relay) => relay.release())).then(() => {
        if (this.#detached.get(id) === relays) this.#detached.delete(id);
      });
    } else if (!hasProcess(info)) {
      // A channel may keep a temporary guest.
      for (const relay of relays) if (!relay.needsSession) relay.disconnect();
    }
  }

  /** The sandbox's next node continues the sessions, with their locks and mappings. */
  #leaveSessions(id: string): void {
    const relays = this.#relays.get(id) ?? [];
    this.#relays.delete(id);
    this.#guards.delete(id);
    for (const relay of relays) relay.disconnect();
    this.#disconnect(id);
  }

  #disconnect(id: string): void {
    for (const relay of this.#detached.get(id) ?? []) relay.disconnect();
    this.#detached.delete(id);
  }

  #close(id: string, relays: readonly MountRelay[]): void {
    for (const { link } of relays) link.close();
    if (this.#relays.get(id) !== relays) {
      if (this.#detached.get(id) !== relays) for (const relay of relays) relay.disconnect();
      return;
    }
    this.#relays.delete(id);
    this.#detached.set(id, relays);
    this.#settleSessions(id);
    // The pause keeps a guest that ends each link at once from occupying the daemon.
    this.#queue.addAfter(RETRY.bulk.firstMs, id);
  }
}
