/**
 * Runtime refs: "this sandbox runs on that snapshot's memory". The sandbox's own node stores the
 * ref and is its only writer. Other nodes know a summary, the fact `refs`, and request the details.
 * Here "snapshot" includes templates, because their sandboxes run on a snapshot as well.
 */
import { z } from "zod";
import { shortTextSchema } from "../base/schema-fields.ts";

const rfc3339 = z.iso.datetime({ offset: true });

export const MEMORY_BACKING = "memory_backing";
export const RUNTIME_REF_STATUSES = ["ACTIVE", "RELEASED"] as const;

export const runtimeRefSchema = z.looseObject({
  /** Numbered by the node, starting at 1. */
  id: z.number().int().positive(),
  snapshot_id: shortTextSchema,
  sandbox_id: shortTextSchema,
  node_id: shortTextSchema,
  node_ip: shortTextSchema,
  binding_type: shortTextSchema,
  /** Rises with each rollback of the sandbox. A late report with a lower value is outdated. */
  sandbox_gen: z.number().int().nonnegative(),
  status: z.enum(RUNTIME_REF_STATUSES),
  release_reason: z.string().optional(),
  attached_at: z.string(),
  released_at: z.string().optional(),
  last_seen_at: z.string(),
  last_error: z.string(),
  /** `driver`: a sandbox of this daemon; `runtime`: reported by another runtime on the host. */
  source: z.enum(["driver", "runtime"]),
});
export type RuntimeRef = z.infer<typeof runtimeRefSchema>;

export const acquireRefSchema = z.strictObject({
  snapshot_id: z.string().trim().min(1, "must not be blank").max(256),
  sandbox_id: z.string().trim().min(1, "must not be blank").max(256),
  /** The sandbox's node; absent for this node. */
  node_id: shortTextSchema.optional(),
  binding_type: shortTextSchema.optional(),
  sandbox_gen: z.number().int().nonnegative().optional(),
  attached_at: rfc3339.optional(),
});
export type AcquireRefRequest = z.infer<typeof acquireRefSchema>;

/** A sandbox that a runtime found on its node. Rows with a blank id are ignored. */
export const observedRefSchema = z.strictObject({
  snapshot_id: shortTextSchema,
  sandbox_id: shortTextSchema,
  binding_type: shortTextSchema.optional(),
  sandbox_gen: z.number().int().nonnegative().optional(),
  attached_at: rfc3339.optional(),
});
export type ObservedRef = z.infer<typeof observedRefSchema>;

export const observedRefsSchema = z.union([
  z.strictObject({ observed: z.array(observedRefSchema).max(10_000) }),
  z.strictObject({ error: z.string().min(1).max(4_096) }),
]);
export type ObservedRefs = z.infer<typeof observedRefsSchema>;

export const RELEASE_REASONS = {
  switched: "switched runtime ref",
  reconciled: "reconciled runtime ref",
  unobserved: "runtime ref not observed on node",
  destroyed: "sandbox destroyed",
} as const;

/** The location and time that a node adds to a request. */
export interface RefContext {
  readonly nodeId: string;
  readonly nodeIp: string;
  readonly source: RuntimeRef["source"];
  /** RFC 3339. */
  readonly now: string;
  /** Allocates the id of a new ref; called once for each. */
  readonly nextId: () => number;
}

const newRef = (
  ref: ObservedRef | AcquireRefRequest,
  { nodeId, nodeIp, source, now, nextId }: RefContext,
): RuntimeRef => ({
  id: nextId(),
  snapshot_id: ref.snapshot_id,
  sandbox_id: ref.sandbox_id,
  node_id: nodeId,
  node_ip: nodeIp,
  binding_type: ref.binding_type ?? MEMORY_BACKING,
  sandbox_gen: ref.sandbox_gen ?? 0,
  status: "ACTIVE",
  attached_at: ref.attached_at ?? now,
  last_seen_at: now,
  last_error: "",
  source,
});

export const releaseRef = (ref: RuntimeRef, reason: string, now: string): RuntimeRef => ({
  ...ref,
  status: "RELEASED",
  release_reason: reason,
  released_at: now,
});

const isSameBinding = (a: RuntimeRef, b: ObservedRef): boolean =>
  a.sandbox_id === b.sandbox_id && a.binding_type === (b.binding_type ?? MEMORY_BACKING);

/**
 * Gives the rows to write so that the sandbox has this ref and no other one of the same binding.
 * @param active refs that are ACTIVE on this node
 */
export function acquireRows(
  active: Iterable<RuntimeRef>,
  request: AcquireRefRequest,
  context: RefContext,
): { made: RuntimeRef; released: RuntimeRef[] } {
  const released = [...active]
    .filter((ref) => isSameBinding(ref, request))
    .map((ref) => releaseRef(ref, RELEASE_REASONS.switched, context.now));
  return { made: newRef(request, context), released };
}

/**
 * Gives the rows to write after a runtime has reported its sandboxes. Only compares refs of the
 * same source: two runtimes on one host must not release each other's.
 */
export function refreshRows(
  active: readonly RuntimeRef[],
  observed: readonly ObservedRef[],
  context: RefContext,
): RuntimeRef[] {
  const own = active.filter((ref) => ref.source === context.source);
  const rows = new Map<number, RuntimeRef>();
  const seen = new Set<number>();
  const bySandbox = Map.groupBy(own, (ref) => ref.sandbox_id);
  for (const observedRef of observed) {
    if (observedRef.snapshot_id === "" || observedRef.sandbox_id === "") continue;
    const bound = (bySandbox.get(observedRef.sandbox_id) ?? []).filter(
      (ref) => isSameBinding(ref, observedRef) && !seen.has(ref.id),
    );
    const same = bound.find((ref) => ref.snapshot_id === observedRef.snapshot_id);
    for (const ref of bound) {
      seen.add(ref.id);
      if (ref !== same) rows.set(ref.id, releaseRef(ref, RELEASE_REASONS.reconciled, context.now));
    }
    if (same === undefined) {
      const made = newRef(observedRef, context);
      rows.set(made.id, made);
      continue;
    }
    rows.set(same.id, {
      ...same,
      sandbox_gen: Math.max(same.sandbox_gen, observedRef.sandbox_gen ?? 0),
      last_seen_at: context.now,
      last_error: "",
    });
  }
  for (const ref of own) {
    if (seen.has(ref.id)) continue;
    rows.set(ref.id, releaseRef(ref, RELEASE_REASONS.unobserved, context.now));
  }
  return [...rows.values()];
}

/** One more than any earlier generation of the sandbox, and at least 1. */
export const nextGeneration = (generations: readonly number[]): number =>
  Math.max(0, ...generations) + 1;

/** Binding that protects the snapshot of another node's sandbox whose checkpoint is here. */
export const CHECKPOINT_COPY = "checkpoint_copy";
