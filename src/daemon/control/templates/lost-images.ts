/**
 * Builds the image of an on-demand template again when all its holders are lost, by a redo such as
 * an operator would request. Builds are reproducible, so guests that wait for chunks then continue.
 */
import {
  IMAGE_IS_LOST,
  backoffMs,
  candidateOrder,
  errorText,
  isActiveJob,
  isAppError,
  isInService,
  type Clock,
  type Log,
} from "../../../domain/index.ts";
import type { Nodes } from "../records/nodes.ts";
import type { Records } from "../records/records.ts";

export interface LostImageDeps {
  readonly records: Pick<Records, "list">;
  readonly nodes: Pick<Nodes, "all" | "self">;
  readonly clock: Pick<Clock, "monotonic">;
  readonly log: Log;
  readonly redo: (templateId: string) => Promise<unknown>;
}

/** The registry may be down, or the image gone for good. */
const BACKOFF = { firstMs: 15_000, maxMs: 60 * 60_000 };
/** Redos that this node has under way. Thousands at once would run into their deadlines. */
const AT_ONCE = 4;

/** @returns a pass, to be called regularly */
export function createLostImages(deps: LostImageDeps): () => Promise<void> {
  const { records, nodes, clock, log } = deps;
  const attempts = new Map<string, { count: number; nextAt: number }>();

  const rebuild = async (template_id: string): Promise<void> => {
    const count = (attempts.get(template_id)?.count ?? 0) + 1;
    try {
      await deps.redo(template_id);
      log.warn("an on-demand image has no holder, and is built again", { template_id });
    } catch (error) {
      if (isAppError(error) && error.row.retryable) return;
      log.warn("a lost image cannot be built again", { template_id, reason: errorText(error) });
    }
    attempts.set(template_id, { count, nextAt: clock.monotonic() + backoffMs(BACKOFF, count) });
  };

  return async () => {
    // A failed redo may hide the loss for a moment, which must not reset the pauses.
    for (const [id, { nextAt }] of attempts) {
      if (clock.monotonic() > nextAt + BACKOFF.maxMs) attempts.delete(id);
    }
    const lost: string[] = [];
    for (const template of records.list("template")) {
      if (template.last_error === IMAGE_IS_LOST && isInService(template))
        lost.push(template.template_id);
    }
    if (lost.length === 0) return;
    const healthy = nodes.all().flatMap((node) => (node.healthy ? [node.node_id] : []));
    const own = lost.filter((id) => candidateOrder(id, healthy)[0] === nodes.self);
    const busy = new Set(
      [...records.list("job")].filter(isActiveJob).map((one) => one.template_id),
    );
    const free = AT_ONCE - own.filter((id) => busy.has(id)).length;
    const due = own.filter(
      (id) => !busy.has(id) && (attempts.get(id)?.nextAt ?? 0) <= clock.monotonic(),
    );
    for (const id of due.slice(0, Math.max(0, free))) await rebuild(id);
  };
}
