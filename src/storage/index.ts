/** The catalog and the artifact files of one node. */
export { openArtifactStore, type ArtifactStoreOptions } from "./artifacts.ts";
export { createAudit, type Audit, type AuditInput, type AuditRow } from "./audit.ts";
export {
  openCatalog,
  type CatalogOptions,
  type CatalogStats,
  type OpenedCatalog,
} from "./catalog.ts";
export { PackCache } from "./chunks/cache.ts";
export { ChunkImages } from "./chunks/images.ts";
export { FileLayerStates } from "./chunks/layer-states.ts";
export { PackStore } from "./chunks/pack-store.ts";
export { ROW_VERSION, storedVersion, tooNew } from "./codec.ts";
export { FileContentStore, listContentFolders, type ContentChange } from "./content-store.ts";
export type { Database, KeyRange, Operation, Row } from "./database.ts";
export { PREEXISTING_FILES } from "./schema.ts";
export {
  createIdempotencyStore,
  type IdempotencyState,
  type IdempotencyStore,
} from "./idempotency.ts";
export { findLockingProcess } from "./lock.ts";
export type { ReadAhead, SharedTable } from "./read-ahead.ts";
