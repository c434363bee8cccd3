/**
 * Tells a node before its join which of its records the cluster has, or has had. The cluster
 * remembers the records that it shares with such nodes, because a machine image outlives tombstones.
 */
import { z } from "zod";
import type { ClusterConfig } from "../../domain/index.ts";

/** Keeps the configuration small, and a request within the size that a node may send before its join. */
export const MAX_KNOWN_RECORDS = 1_000;

export const fingerprintsSchema = z.array(z.string().max(32)).max(MAX_KNOWN_RECORDS);

export const comparisonSchema = z.object({
  /** The fingerprints of records that the cluster has. */
  current: fingerprintsSchema,
  /** The fingerprints of records that the cluster has changed or deleted. */
  former: fingerprintsSchema,
});
export type RecordComparison = z.infer<typeof comparisonSchema>;

/** Forgets the oldest records beyond the limit. Returns undefined if all are remembered already. */
export function rememberRecords(
  config: ClusterConfig,
  fingerprints: readonly string[],
): ClusterConfig | undefined {
  const before = config.known_records ?? [];
  const all = new Set([...before, ...fingerprints]);
  if (all.size === before.length) return undefined;
  return { ...config, known_records: [...all].slice(-MAX_KNOWN_RECORDS) };
}
