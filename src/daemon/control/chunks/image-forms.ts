/**
 * Brings the images on this node into the form that its driver needs. Whole files, as earlier
 * releases stored them, move into packs. A driver that reads only files gets them back.
 */
import {
  isAppError,
  type ArtifactRecord,
  type PackedArtifacts,
  type SandboxInfo,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { DiskMeter } from "../disk/meter.ts";
import { guestReserveBytes, type Space } from "../disk/space.ts";
import { RESYNC_MS, RETRY, type WorkQueue } from "../../../system/work/work-queue.ts";
import type { OnDemandIndex } from "../artifacts/on-demand-index.ts";

/** A VM that has found the file before the image was packed has opened the file by then. */
const FILE_GRACE_MS = 15_000;

export interface ImageFormDeps extends NodeDeps<"log" | "queues" | "store" | "clock" | "records"> {
  readonly packed: PackedArtifacts;
  readonly space: Pick<Space, "reserve">;
  readonly meter: Pick<DiskMeter, "measure">;
  readonly onDemand: Pick<OnDemandIndex, "templates">;
  readonly listSandboxes: () => readonly SandboxInfo[];
}

/** The other artifacts are files of saved guests, which VMs map or open directly. */
export const isWantedInPacks = (
  artifact: ArtifactRecord,
  onDemand: ImageFormDeps["onDemand"],
): boolean =>
  artifact.image_config !== undefined || onDemand.templates(artifact.artifact_id).length > 0;

/**
 * Lists the digests of the booted templates on which VMs of this node run. A VM keeps the space of
 * a removed file, so packing the file under a long-running sandbox would store the image twice.
 */
function listBusyDigests({ records, onDemand, listSandboxes }: ImageFormDeps): Set<string> {
  const digests = new Set<string>();
  for (const { pid, snapshot_id, template_id } of listSandboxes()) {
    if (pid === undefined) continue;
    const id = records.get("template", snapshot_id ?? template_id)?.artifact_id ?? "";
    const digest = records.get("artifact", id)?.digest;
    if (digest !== undefined && onDemand.templates(id).length === 0) digests.add(digest);
  }
  return digests;
}

export function startImageForms(deps: ImageFormDeps): WorkQueue {
  const { store, packed, space, meter, onDemand, log, clock } = deps;
  /** The digests that belong in packs, as of the last listing. */
  const wanted = new Set<string>();
  /** Packed images that are known to have no file any more, so that a listing reads less. */
  const finished = new Set<string>();
  /** Read at most once for each listing, and only if a whole file is left. */
  let busy: ReadonlySet<string> | undefined;
  const isBusy = (digest: string) => (busy ??= listBusyDigests(deps)).has(digest);
  const packedAt = new Map<string, number>();

  /** A node that takes no more images may still pack them, because that frees space. */
  const reserve = (bytes: number) =>
    space.reserve(bytes, "build").catch(async (error: unknown) => {
      const { free_bytes, total_bytes } = await meter.measure();
      const hasRoom = free_bytes - bytes > guestReserveBytes(total_bytes) / 2;
      if (!isAppError(error, "storage_not_writable") || !hasRoom) throw error;
      return { release: () => undefined };
    });

  const findChange = (digest: string): "pack" | "dropFile" | "unpack" | undefined => {
    const found = store.findDigest(digest);
    if (found === undefined || store.isSuspect(digest)) return undefined;
    if (found.isPacked !== true) return wanted.has(digest) && !isBusy(digest) ? "pack" : undefined;
    if (!packed.isEnabled) return "unpack";
    if (!finished.has(digest) && packed.hasFile(digest)) return "dropFile";
    finished.add(digest);
    return undefined;
  };

  const queue: WorkQueue = deps.queues.start({
    name: "image-forms",
    resyncMs: RESYNC_MS,
    retry: RETRY.rebuild,
    list() {
      const held = store.inventory().map(({ artifact }) => artifact);
      const digests = new Set(held.map(({ digest }) => digest));
      for (const digest of finished) if (!digests.has(digest)) finished.delete(digest);
      busy = undefined;
      wanted.clear();
      for (const artifact of held)
        if (packed.isEnabled && isWantedInPacks(artifact, onDemand)) wanted.add(artifact.digest);
      return packed.isEnabled ? new Set([...wanted, ...packedAt.keys()]) : digests;
    },
    isDue: (digest) => findChange(digest) !== undefined,
    async run(digest, signal) {
      const change = findChange(digest);
      if (change === "unpack") {
        await packed.unpack(digest, { signal, reserve });
        return log.info("an image was made a whole file for this node's driver", { digest });
      }
      if (change === "pack") {
        finished.delete(digest);
        await packed.pack(digest, { signal, reserve });
        packedAt.set(digest, clock.monotonic());
        log.info("an image was moved into the chunk store", { digest });
      }
      const leftMs = (packedAt.get(digest) ?? -Infinity) + FILE_GRACE_MS - clock.monotonic();
      if (leftMs > 0) return queue.addAfter(leftMs, digest);
      if (change !== undefined) await packed.dropFile(digest);
      packedAt.delete(digest);
    },
  });
  return queue;
}
