/** Exports the volumes of any node for a backup, each as of one moment. */
import { open } from "node:fs/promises";
import { z } from "zod";
import {
  AppError,
  type CheckpointFiles,
  type StoredFile,
  splitName,
} from "../../../domain/index.ts";
import { closing } from "../bundles/exports.ts";
import { storedBytes } from "../bundles/format.ts";
import {
  PIECE_BYTES,
  PIECE_METHODS,
  createServedExports,
  exportIdSchema,
  readPieces,
} from "../bundles/served-exports.ts";
import { contentMembers, type BundleContent } from "../bundles/write.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { withSpace } from "../disk/space.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { type VolumeChangesDeps, copyImage, withWriter } from "../volumes/volume-changes.ts";
import { type StoredVolume, imageNames } from "../volumes/volume-record.ts";
import { type SavedVolume, type VolumeExport, savedVolumeSchema } from "./volume-format.ts";

/** Sealing reads all that a guest has written since the last seal. */
export const OPEN_TIMEOUT_MS = 3_600_000;

/** An intact layer has its hashes at its end, so there is no long read to interrupt. */
const RECORDED = { signal: new AbortController().signal };

export const volumeExportProtocol = defineProtocol({
  id: "volume-export",
  subject: "a request for a volume's backup",
  methods: {
    open: {
      request: z.object({ key: z.string().max(256) }),
      response: z.looseObject({ export_id: exportIdSchema, manifest: savedVolumeSchema }),
      timeoutMs: OPEN_TIMEOUT_MS,
    },
    ...PIECE_METHODS,
  },
});

export interface VolumeExportDeps
  extends
    Pick<VolumeChangesDeps, "nodeId" | "volumes" | "sandboxes" | "driver" | "space">,
    NodeDeps<"clock" | "random" | "transport" | "members"> {
  readonly checkpointFiles: Pick<CheckpointFiles, "manifest">;
}

type CopyImage = (to: string) => Promise<void>;

/**
 * Links the layers of each image into a temporary image. The volume is not held meanwhile, so that
 * no start fails because of a backup.
 * @throws AppError volume_busy, volume_damaged, snapshot_failed, disk_space_low
 */
async function freeze(
  deps: VolumeExportDeps,
  volume: StoredVolume,
  paths: readonly string[],
  copyOwn?: CopyImage,
) {
  const { volumes, sandboxes, space } = deps;
  const names = imageNames(volume);
  const [key = ""] = names;
  const assertUnchanged = () => {
    volumes.assertNotHeld(key);
    if (volumes.require(key) !== volume)
      throw new AppError("volume_busy", `volume ${key} has just changed`);
  };
  assertUnchanged();
  try {
    for (const [index, name] of names.entries()) {
      const to = paths[index] ?? "";
      await volumes.assertIntact(name);
      const copy = () =>
        name === key
          ? (copyOwn?.(to) ??
            withWriter(sandboxes, key, (writer) => copyImage(deps, volume, writer, to)))
          : volumes.images.copy(volumes.imagePath(name), to);
      // Only a flat image is copied, and a full disk must not prevent a backup.
      const bytes = await volumes.measureCopy(name);
      await (bytes === 0 ? copy() : withSpace(space, bytes, copy));
    }
  } finally {
    // A deletion or a move also explains a failure.
    assertUnchanged();
  }
}

/** Writes a file's members for another node. The hashes of a large file exceed a frame. */
export async function* writePieces(
  index: number,
  content: BundleContent,
): AsyncGenerator<Uint8Array> {
  for await (const bytes of contentMembers(index, content, undefined)) {
    for (let at = 0; at < bytes.length; at += PIECE_BYTES)
      yield bytes.subarray(at, at + PIECE_BYTES);
  }
}

async function* writeLayers(
  { checkpointFiles }: VolumeExportDeps,
  layers: readonly StoredFile[],
): AsyncGenerator<Uint8Array> {
  for (const [index, layer] of layers.entries()) {
    const { manifest } = await checkpointFiles.manifest(layer, RECORDED);
    const file = await open(layer.path, "r");
    try {
      yield* writePieces(index, { file, manifest });
    } finally {
      await file.close();
    }
  }
}

/** @param copyOwn copies the volume's own image, for a caller that has the lock of its writer */
export async function exportVolume(
  deps: VolumeExportDeps,
  key: string,
  copyOwn?: CopyImage,
): Promise<VolumeExport> {
  const { volumes, random, checkpointFiles } = deps;
  const volume = volumes.require(key);
  // If the daemon dies, its next start removes these.
  const paths = imageNames(volume).map(() => `${volumes.imagePath(key)}.${random.uuid()}`);
  const close = async () => {
    for (const path of paths) await volumes.images.remove(path);
  };
  try {
    await freeze(deps, volume, paths, copyOwn);
    const chains = paths.map((path) => volumes.images.listLayers(path));
    const files = [...new Map(chains.flat().map((file) => [file.digest, file])).values()];
    const layers: SavedVolume["layers"] = [];
    for (const file of files) {
      const { digest, manifest } = await checkpointFiles.manifest(file, RECORDED);
      if (digest !== file.digest)
        throw new AppError("volume_damaged", `its layer ${file.digest} is damaged`);
      layers.push({ digest, size_bytes: manifest.sizeBytes, stored_bytes: storedBytes(manifest) });
    }
    const images = chains.map((chain) =>
      chain.map(({ digest }) => layers.findIndex((layer) => layer.digest === digest)),
    );
    return {
      manifest: { node_id: deps.nodeId, volume, layers, images },
      body: closing(writeLayers(deps, files), [{ close }]),
    };
  } catch (error) {
    await close();
    throw error;
  }
}

/** @throws AppError volume_not_found, peer_unreachable, and as `freeze` */
export type OpenVolume = (
  nodeId: string,
  key: string,
  signal?: AbortSignal,
) => Promise<VolumeExport>;

/** Serves this node's volumes to the backups of other nodes. */
export function createVolumeExports(deps: VolumeExportDeps): OpenVolume {
  const { begin, handlers } = createServedExports(deps);
  serveRpc(deps.transport, volumeExportProtocol, {
    open: ({ key }, peer) => begin(peer, splitName(key).project, () => exportVolume(deps, key)),
    ...handlers,
  });
  const client = createRpcClient(deps, volumeExportProtocol);
  return async (nodeId, key, signal) => {
    if (nodeId === deps.nodeId) return exportVolume(deps, key);
    const { export_id, manifest } = await client.call(nodeId, "open", { key }, { signal });
    return { manifest, body: readPieces(client, nodeId, export_id, signal) };
  };
}
