/** Connects leases, the holders of disks and served mounts with the starts of sandboxes. */
import type { RuntimeDriver, SandboxInfo } from "../../../domain/index.ts";
import { GuestLeases, type LeaseDeps } from "../leases/guest-leases.ts";
import { type VolumeGuestDeps, startVolumeGuest } from "../leases/volume-guest.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import type { StartHooks } from "../sandboxes/start-hooks.ts";
import type { Volumes } from "../volumes/volume-store.ts";
import { DiskHolders, LEASE_WAIT_MS } from "./disk-holders.ts";
import { ServedMounts, type ServedMountsDeps } from "./served-mounts.ts";
import { VolumeServer } from "./volume-server.ts";
import type { NodeVolumes } from "../volumes/volume-service.ts";
import type { TemporaryGuests } from "../sandboxes/temporary-guests.ts";

export interface MountsDeps
  extends VolumeGuestDeps, Omit<ServedMountsDeps, "server">, Pick<LeaseDeps, "stop"> {
  readonly sandboxes: Sandboxes;
  readonly volumes: Volumes;
  readonly volumeService: NodeVolumes;
  readonly driver: RuntimeDriver;
  /** Completes the `mounts` of a sandbox before its start or lease. */
  readonly prepare: (id: string) => Promise<void>;
}

export interface Mounts {
  readonly starts: StartHooks;
  readonly temporary: TemporaryGuests;
  readonly server: VolumeServer;
  /** Takes a lease without `prepare`. */
  readonly leaseUnprepared: TemporaryGuests["lease"];
  /** @returns the function that stops the background work */
  start(): () => Promise<void>;
}

export function createMounts(deps: MountsDeps): Mounts {
  const { sandboxes, volumes, driver, clock, stop } = deps;
  const closing = new AbortController();
  const leases: GuestLeases = new GuestLeases({
    ...deps,
    withDisks: (info, boot) => holders.withDisks(info, false, boot),
  });
  const holders = new DiskHolders({
    ...deps,
    leases,
    closing: closing.signal,
    startVolumeGuest: (key) => startVolumeGuest(deps, key),
    async access(id) {
      await sandboxes.wake(id, { resumes: false });
      sandboxes.running(id);
      return driver.guest(id);
    },
  });
  volumes.hooks.withDisksFree = (keys, work) => holders.withDisksFree(keys, work);
  const server = new VolumeServer({ clock, holders });
  const served = new ServedMounts({ ...deps, server });

  /** A machine gets its disks when its process starts. */
  const stopIfLackingDisk = async (info: SandboxInfo): Promise<void> => {
    const { sandbox_id: id } = info;
    if (!holders.lacksFreeDisk(info) || (await holders.hasProcesses(info))) return;
    await leases.awaitRelease(id, LEASE_WAIT_MS);
    if (!leases.isLeased(id)) await stop(id);
  };
  const starts: StartHooks = {
    create: (needs, isPending, boot) => holders.withDisks(needs, !isPending, boot),
    placeMounts: (id, options) => served.place(id, options),
    fillVolumes: (id) => served.fill(id),
    start: (id, boot, launch) =>
      leases.whileStarting(id, async () => {
        const [info] = sandboxes.list([id]);
        const isPending = info?.status === "RUNNING" && info.main?.pending === true;
        if (!isPending && info?.status !== "STOPPED") return launch(await boot());
        const booted = await holders.withDisks(info, true, async () => {
          if (isPending) await stopIfLackingDisk(info);
          // The end of a lease must no longer stop the guest.
          if (info.lease) await sandboxes.update(id, () => ({ fields: { lease: undefined } }));
          return boot();
        });
        return launch(booted);
      }),
  };
  return {
    starts: {
      ...starts,
      start: (id, ...steps) => deps.prepare(id).then(() => starts.start(id, ...steps)),
    },
    leaseUnprepared: (id, options) => leases.take(id, options),
    temporary: {
      lease: (id, options) => deps.prepare(id).then(() => leases.take(id, options)),
      openVolume: (key) => holders.open(key),
    },
    server,
    start() {
      const stops = [leases.start(), served.start()];
      return async () => {
        closing.abort();
        for (const stopWork of stops) stopWork();
      };
    },
  };
}
