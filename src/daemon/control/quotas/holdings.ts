/** Says how much of a project's quota each kind of object takes. */
import { snapshotBytes } from "../disk/space.ts";
import {
  countVolumeBytes,
  type Amounts,
  type SandboxInfo,
  type VolumeSizes,
} from "../../../domain/index.ts";

/** What one object takes. A claim for the object has the same key, so the two count once. */
export interface Holding {
  readonly key: string;
  readonly amounts: Partial<Amounts>;
}

type Sandbox = Pick<SandboxInfo, "sandbox_id" | "status" | "cpu_count" | "memory_mib">;

export const SANDBOX_KEY = "sandbox/";
export const VOLUME_KEY = "volume/";
export const TEMPLATE_KEY = "template/";

export const runningHolding = ({
  sandbox_id,
  cpu_count = 1,
  memory_mib = 0,
}: Sandbox): Holding => ({
  key: SANDBOX_KEY + sandbox_id,
  amounts: { sandboxes: 1, cpus: cpu_count, memory_mib },
});

export const restingHolding = ({ sandbox_id }: Sandbox, disk_bytes: number): Holding => ({
  key: SANDBOX_KEY + sandbox_id,
  amounts: { disk_bytes },
});

/** @param diskBytes of a paused or stopped sandbox; until it is measured, the size of its memory */
export function sandboxHolding(sandbox: Sandbox, diskBytes?: number): Holding {
  const { status, memory_mib: memoryMib = 0 } = sandbox;
  if (status === "RUNNING" || status === "STARTING") return runningHolding(sandbox);
  return restingHolding(
    sandbox,
    diskBytes ?? (status === "PAUSED" ? snapshotBytes({ memoryMib }) : 0),
  );
}

export const volumeHolding = (volume: VolumeSizes & { readonly name: string }): Holding => ({
  key: VOLUME_KEY + volume.name,
  amounts: { disk_bytes: countVolumeBytes(volume) },
});

export const templateHolding = (templateId: string, disk_bytes: number): Holding => ({
  key: TEMPLATE_KEY + templateId,
  amounts: { disk_bytes },
});
