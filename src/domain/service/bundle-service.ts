/** Exports and imports templates and snapshots as single files. */
import type { CallContext } from "../access/call-context.ts";
import type { ChunkManifest } from "../base/chunk-manifest.ts";
import type { BundleManifest, Imported, ImportRequest } from "../transfer/bundle.ts";

/** Request files and chunks in ascending order, and a file's chunk manifest before its chunks. */
export interface ExportParts {
  /** @param file a position in the bundle's `files` */
  readChunkManifest(file: number): Promise<ChunkManifest>;
  /** @returns the verified chunks, as `encodeSegment` encodes them */
  readSegment(file: number, chunks: readonly number[]): Promise<Uint8Array>;
}

export interface BundleService {
  /**
   * Exports a READY template or snapshot, by id or name, as one file. The body must be read to its
   * end or returned. If it throws, the bundle is incomplete. A backup reads `parts` instead.
   * @param options.isLayered lists the layers of a snapshot, which no bundle can have
   * @throws AppError template_not_found, wrong_status, artifact_not_ready, artifact_source_missing,
   *   template_has_no_ready_replica: other nodes have it, and the message names them
   */
  export(
    idOrName: string,
    context: CallContext,
    options?: { readonly isLayered?: boolean },
  ): Promise<{
    manifest: BundleManifest;
    body: AsyncIterableIterator<Uint8Array>;
    parts: ExportParts;
  }>;
  /**
   * Imports a bundle from a stream, which is read to its end. Nothing becomes visible before
   * everything is verified, and a refused bundle leaves nothing behind.
   * @throws AppError bundle_invalid, bundle_untrusted, bundle_conflict, template_already_exists,
   *   driver_unavailable, disk_space_low, storage_not_writable, too_many_requests, no_quorum
   */
  import(
    source: AsyncIterable<Uint8Array>,
    request: ImportRequest,
    context: CallContext,
  ): Promise<Imported>;
}
