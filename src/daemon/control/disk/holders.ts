/** Measures how much of this node's disk its paused and stopped sandboxes and its volumes take. */
import type { Clock, DiskHolders, SandboxInfo } from "../../../domain/index.ts";

/** Every large write measures the disk, and must not examine every volume each time. */
const VOLUMES_FRESH_MS = 2_000;

export interface HolderDeps {
  readonly sandboxes: {
    measureResting(): Promise<
      readonly { readonly status: SandboxInfo["status"]; readonly bytes: number }[]
    >;
  };
  readonly volumes: { measureAll(): Promise<readonly number[]>; list(): readonly unknown[] };
  readonly clock: Pick<Clock, "monotonic">;
}

const total = (sizes: readonly number[]) => ({
  count: sizes.length,
  bytes: sizes.reduce((sum, bytes) => sum + bytes, 0),
});

export function createHolderMeter({ sandboxes, volumes, clock }: HolderDeps) {
  let last = { at: -Infinity, sizes: [] as readonly number[] };
  return async (): Promise<DiskHolders> => {
    const isOld = clock.monotonic() - last.at > VOLUMES_FRESH_MS;
    if (isOld || last.sizes.length !== volumes.list().length) {
      last = { at: clock.monotonic(), sizes: await volumes.measureAll() };
    }
    const resting = await sandboxes.measureResting();
    const withStatus = (wanted: SandboxInfo["status"]) =>
      total(resting.flatMap(({ status, bytes }) => (status === wanted ? [bytes] : [])));
    return {
      paused_sandboxes: withStatus("PAUSED"),
      stopped_sandboxes: withStatus("STOPPED"),
      volumes: total(last.sizes),
    };
  };
}
