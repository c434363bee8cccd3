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

/** A holding of an object on this node, with its owner. */
export type OwnedHolding = Holding & { readonly project: string | undefined };

type Sandbox = Pick<SandboxInfo, "sandbox_id" | "status" | "cpu_count" | "memory_mib">;

export const SANDBOX_KEY = "sandbox/";
export const VOLUME_KEY = "volume/";
export const TEMPLATE_KEY = "template/";
export const CHECKPOINT_KEY = "checkpoint/";
export const UPLOAD_KEY = "upload/";
export const BUILD_KEY = "build/";
export const CACHE_KEY = "cache/";

const diskHolding =
  (prefix: string) =>
  (id: string, disk_bytes: number): Holding => ({ key: prefix + id, amounts: { disk_bytes } });

export const templateHolding = diskHolding(TEMPLATE_KEY);
/** The latest checkpoint of the sandbox with that id, however many holders it has. */
export const checkpointHolding = diskHolding(CHECKPOINT_KEY);
export const uploadHolding = diskHolding(UPLOAD_KEY);
/** The disk of a guest in which steps run. */
export const buildHolding = diskHolding(BUILD_KEY);
/** The result of a build step. */
export const cacheHolding = diskHolding(CACHE_KEY);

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

/** @param diskBytes until a paused sandbox is measured, it counts with the size of its memory */
export function sandboxHolding(sandbox: Sandbox, diskBytes?: number): Holding {
  const { status, memory_mib: memoryMib = 0 } = sandbox;
  if (status === "RUNNING" || status === "STARTING") {
    const { key, amounts } = runningHolding(sandbox);
    return { key, amounts: { ...amounts, disk_bytes: diskBytes ?? 0 } };
  }
  return restingHolding(
    sandbox,
    diskBytes ?? (status === "PAUSED" ? snapshotBytes({ memoryMib }) : 0),
  );
}

export const volumeHolding = (volume: VolumeSizes & { readonly name: string }): Holding => ({
  key: VOLUME_KEY + volume.name,
  amounts: { disk_bytes: countVolumeBytes(volume) },
});
