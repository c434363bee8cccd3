/**
 * Exports the sandboxes of any node for a backup. A guest's memory fits only the state that its
 * volumes had at the same moment, so the export also has the volumes to which the guest writes.
 */
import { z } from "zod";
import {
  AppError,
  assertUpgraded,
  MAX_SANDBOX_VOLUMES,
  hasProcess,
  isAppError,
  isSharedContent,
  originSnapshotId,
  qualifiedName,
  timestampNow,
  toGuestSpec,
  unsupportedError,
  type ArtifactRecord,
  type RuntimeDriver,
  type SandboxExport,
  type SandboxInfo,
  type ExportParts,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { createLocalParts } from "../bundles/export-parts.ts";
import {
  closing,
  openHeldImage,
  openStoredFile,
  type ExportDeps,
  type Opened,
} from "../bundles/exports.ts";
import { PART_METHODS, readParts, serveParts } from "../bundles/relay.ts";
import {
  PIECE_METHODS,
  createServedExports,
  exportIdSchema,
  readPieces,
} from "../bundles/served-exports.ts";
import { estimateSave, withSpace } from "../disk/space.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { createRpcClient, serveRpc } from "../rpc/rpc.ts";
import type { Sandboxes } from "../sandboxes/sandboxes.ts";
import { savedSandboxSchema, type SavedSandbox } from "./sandbox-format.ts";
import {
  OPEN_TIMEOUT_MS,
  exportVolume,
  writePieces,
  type VolumeExportDeps,
} from "./volume-exports.ts";
import { savedVolumeSchema, type VolumeExport } from "./volume-format.ts";

const requestSchema = z.object({
  sandbox_id: z.string().max(256),
  /** The digest of an image that the backup has already. */
  known_image: z.string().max(256).optional(),
  /** Qualified names of volumes that the backup has already. */
  known_volumes: z.array(z.string().max(256)).max(MAX_SANDBOX_VOLUMES),
});
type Request = z.infer<typeof requestSchema>;

const manifestSchema = z.object({
  sandbox: savedSandboxSchema,
  volumes: z.array(savedVolumeSchema).max(MAX_SANDBOX_VOLUMES),
});

export const sandboxExportProtocol = defineProtocol({
  id: "sandbox-export",
  subject: "a request for a sandbox's backup",
  methods: {
    open: {
      request: requestSchema,
      response: z.looseObject({ export_id: exportIdSchema, manifest: manifestSchema }),
      timeoutMs: OPEN_TIMEOUT_MS,
    },
    ...PIECE_METHODS,
    ...PART_METHODS,
  },
});

export interface SandboxBackup {
  readonly manifest: z.infer<typeof manifestSchema>;
  /** The shared files. Read them before the body. */
  readonly parts: ExportParts;
  /** The members of its own files, then of its volumes' layers. Read it to the end or return it. */
  readonly body: AsyncIterableIterator<Uint8Array>;
}

export interface SandboxExportDeps
  extends
    VolumeExportDeps,
    NodeDeps<"nodes">,
    Pick<ExportDeps, "records" | "store" | "imageSupply"> {
  readonly checkpointFiles: ExportDeps["checkpointFiles"];
  readonly sandboxes: Pick<Sandboxes, "handOver" | "listByVolume" | "findProject">;
  readonly driver: RuntimeDriver;
}

/** A running guest is suspended for a moment, as for a snapshot. */
async function exportFiles(
  { driver, space }: SandboxExportDeps,
  { info, spec }: SavedSandbox["row"],
  signal: AbortSignal,
): Promise<SandboxExport> {
  const { moves } = driver;
  const { sandbox_id: id } = info;
  if (moves === undefined) throw unsupportedError(driver.name, "move");
  if (!hasProcess(info)) return moves.export(id, { signal });
  const { newBytes } = await estimateSave(driver, id, toGuestSpec(spec));
  return withSpace(space, newBytes, () => moves.checkpoint(id, { signal }));
}

/** After a redo of its template, only the node's store may still describe a sandbox's image. */
function findImage({ records, store }: SandboxExportDeps, info: SandboxInfo, digest: string) {
  const template = records.get("template", originSnapshotId(info));
  const usual = records.get("artifact", template?.artifact_id ?? "");
  const artifact: ArtifactRecord | undefined =
    usual?.digest === digest
      ? usual
      : store.inventory().find((held) => held.artifact.digest === digest)?.artifact;
  if (artifact !== undefined) return artifact;
  throw new AppError("artifact_not_found", "no record describes the image below its disk");
}

/** Leaves out a damaged volume, which the backup then reports by itself. */
async function* exportVolumes(
  deps: SandboxExportDeps,
  { sandbox_id, project, status, volumes = [] }: SandboxInfo,
  { images }: SandboxExport,
  known: readonly string[],
): AsyncGenerator<VolumeExport> {
  for (const { name, read_only } of status === "STOPPED" ? [] : volumes) {
    const key = qualifiedName(project, name);
    if (read_only === true || known.includes(key)) continue;
    const path = deps.volumes.imagePath(key);
    const copy = (to: string) => deps.volumes.images.copy(images?.get(path) ?? path, to);
    try {
      const { manifest, body } = await exportVolume(deps, key, copy);
      yield { manifest: { ...manifest, sandbox_id }, body };
    } catch (error) {
      if (!isAppError(error, "volume_damaged")) throw error;
    }
  }
}

/** The caller holds the sandbox's lock. Open files stay readable after the driver's export ends. */
async function capture(
  deps: SandboxExportDeps,
  { sandbox_id, known_image, known_volumes }: Request,
  signal: AbortSignal,
): Promise<SandboxBackup> {
  const row = deps.sandboxes.handOver.readForBackup(sandbox_id);
  const taken_at = timestampNow(deps.clock);
  const exported = await exportFiles(deps, row, signal);
  const [shared, own, volumes]: [Opened[], Opened[], VolumeExport[]] = [[], [], []];
  const close = async () => {
    await Promise.all([...shared, ...own].map(({ file }) => file.close()));
    for (const { body } of volumes) await body.return?.();
  };
  async function* writeBody(): AsyncGenerator<Uint8Array> {
    for (const [index, content] of own.entries()) yield* writePieces(index, content);
    for (const { body } of volumes) yield* body;
  }
  try {
    const artifact = findImage(deps, row.info, exported.rootfsDigest);
    if (artifact.digest !== known_image) {
      const image = await openHeldImage(deps, artifact, signal);
      if (image === undefined)
        throw new AppError("artifact_source_missing", "its node has no intact copy of its image");
      shared.push(image);
    }
    const layers = new Set<Opened>();
    for (const file of exported.files) {
      const opened = await openStoredFile(deps, file, signal);
      const isShared = file.isFullMemory === true || file.isOfTemplate === true;
      (isShared ? shared : own).push(opened);
      if (isSharedContent(file)) layers.add(opened);
    }
    for await (const volume of exportVolumes(deps, row.info, exported, known_volumes))
      volumes.push(volume);
    const sandbox = {
      taken_at,
      row,
      artifact,
      shared_files: shared.map(({ part }) => part),
      files: own.map((opened) => ({ ...opened.part, is_layer: layers.has(opened) })),
    };
    return {
      manifest: { sandbox, volumes: volumes.map(({ manifest }) => manifest) },
      parts: createLocalParts(shared),
      body: closing(writeBody(), [{ close }]),
    };
  } catch (error) {
    await close();
    throw error;
  } finally {
    await exported.release();
  }
}

/** @throws AppError sandbox_not_found, wrong_status, volume_busy, peer_unreachable, and of the save */
export type OpenSandbox = (
  nodeId: string,
  request: Request,
  signal?: AbortSignal,
) => Promise<SandboxBackup>;

/** Serves this node's sandboxes to the backups of other nodes. */
export function createSandboxExports(deps: SandboxExportDeps): OpenSandbox {
  const { sandboxes } = deps;
  const exportOwn = (request: Request, signal = new AbortController().signal) =>
    sandboxes.handOver.lock(request.sandbox_id, () => capture(deps, request, signal));
  const { begin, readPart, handlers } = createServedExports(deps);
  serveRpc(deps.transport, sandboxExportProtocol, {
    open: (request, peer) =>
      begin(peer, sandboxes.findProject(request.sandbox_id), () => exportOwn(request)),
    ...handlers,
    ...serveParts(readPart),
  });
  const client = createRpcClient(deps, sandboxExportProtocol);
  return async (nodeId, request, signal) => {
    if (nodeId === deps.nodeId) return exportOwn(request, signal);
    const fact = deps.nodes.get(nodeId);
    if (fact !== undefined) assertUpgraded([fact], "the backup of a sandbox");
    const { export_id, manifest } = await client.call(nodeId, "open", request, { signal });
    const from = { client, nodeId, export_id, signal };
    return {
      manifest,
      parts: readParts(from, manifest.sandbox.shared_files),
      body: readPieces(client, nodeId, export_id, signal),
    };
  };
}
