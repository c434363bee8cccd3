/** Gives a start the disks of its volumes: from other nodes, and from guests that run no command. */
import {
  AppError,
  isAppError,
  listVolumeNames,
  listWantedDisks,
  qualifiedName,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { LEASE_WAIT_MS, type DiskHolders } from "../leases/disk-holders.ts";
import type { GuestLeases } from "../leases/guest-leases.ts";
import type { Moves } from "../ownership/moves/moves.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import type { AnnounceUse } from "../volumes/volume-use.ts";

/** A sandbox, or the request for a sandbox. */
type VolumeNeeds = Partial<Pick<SandboxInfo, "sandbox_id" | "project" | "volumes" | "mounts">>;

interface StartDisksDeps extends NodeDeps<"log"> {
  readonly sandboxes: Pick<Sandboxes, "read">;
  readonly volumes: Pick<Volumes, "has" | "isHeld">;
  readonly volumeService: Pick<NodeVolumes, "announceUse">;
  readonly diskHolders: DiskHolders;
  readonly leases: Pick<GuestLeases, "awaitRelease" | "isLeased">;
  readonly moves: Pick<Moves, "bringHere">;
}

const listKeys = (needs: VolumeNeeds): string[] =>
  listWantedDisks(needs).map(({ name }) => qualifiedName(needs.project, name));

export class StartDisks {
  readonly #deps: StartDisksDeps;

  constructor(deps: StartDisksDeps) {
    this.#deps = deps;
  }

  /**
   * Keeps other guests from the disks that the sandbox is to get at its boot.
   * @param options.takes fetches disks from other nodes, and from guests that run no command
   * @returns the function that unlocks the disks, which may be called again
   * @throws AppError as `Moves.bringHere`
   */
  async lock(needs: VolumeNeeds, { takes }: { readonly takes: boolean }): Promise<() => void> {
    const { diskHolders, volumes } = this.#deps;
    const { sandbox_id: sandboxId } = needs;
    const keys = listKeys(needs);
    const isShared = needs.mounts !== undefined;
    const evicts = takes || !isShared;
    // A new sandbox follows its unshared volumes instead: see `Scheduler.run`.
    const fetches = isShared ? takes : sandboxId !== undefined;
    for (;;) {
      // Not under the locks: a start on the other node may be fetching a disk from this node.
      if (fetches) for (const key of keys) await this.#fetch(key, isShared);
      const unlock = await diskHolders.lockForBoot(keys, { sandboxId, isShared, evicts });
      if (isShared || !fetches || keys.every((key) => volumes.has(key))) return unlock;
      // A move had the lock before, and has taken a volume away.
      unlock();
    }
  }

  /** Reports whether an unused guest lacks a free disk. A machine gets disks only when it boots. */
  async needsNewBoot(id: string): Promise<boolean> {
    const { sandboxes, diskHolders, leases } = this.#deps;
    const { info } = sandboxes.read(id);
    if (info.status !== "RUNNING" || !listKeys(info).some(diskHolders.isFree)) return false;
    if (await diskHolders.hasProcesses(info)) return false;
    await leases.awaitRelease(id, LEASE_WAIT_MS);
    return !leases.isLeased(id);
  }

  announceUse: AnnounceUse = async (info) => {
    const { volumeService, volumes, moves } = this.#deps;
    for (const name of listVolumeNames(info)) {
      const key = qualifiedName(info.project, name);
      const { node_id, unreachable, copies } = await volumeService.announceUse(key, info);
      if (unreachable !== true) continue;
      // Also a sandbox that only reads takes a lost volume over.
      if (copies !== undefined) await moves.bringHere(key);
      if (volumes.has(key)) continue;
      const what = `the volume ${name} is on node ${node_id}, which does not respond`;
      throw new AppError("peer_unreachable", what, { meta: { node_id } });
    }
  };

  async #fetch(key: string, isShared: boolean): Promise<void> {
    const { volumes, moves, log } = this.#deps;
    if (volumes.has(key) && !(isShared && volumes.isHeld(key))) return;
    await moves.bringHere(key).catch((error: unknown) => {
      // The other node serves a shared volume that cannot move.
      if (!isShared || !isAppError(error)) throw error;
      if (error.code === "volume_in_use" || error.code === "volume_not_found") return;
      const fields = { volume: key, reason: error.message };
      log.warn("a shared volume could not move to its writer, and is served from its node", fields);
    });
  }
}
