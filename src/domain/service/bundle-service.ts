/** Exports and imports templates and snapshots as single files. */
import type { CallContext } from "../access/call-context.ts";
import type { BundleManifest, Imported, ImportRequest } from "../transfer/bundle.ts";

export interface BundleService {
  /**
   * Exports a READY template or snapshot, by id or name, as one file. The body must be read to its
   * end or returned. If it throws, the bundle is incomplete.
   * @throws AppError template_not_found, wrong_status, artifact_not_ready, artifact_source_missing,
   *   template_has_no_ready_replica: other nodes have it, and the message names them
   */
  export(
    idOrName: string,
    context: CallContext,
  ): Promise<{ manifest: BundleManifest; body: AsyncIterableIterator<Uint8Array> }>;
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
