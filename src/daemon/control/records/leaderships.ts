/**
 * Shares leaderships among the workers of this node. A leadership is released a while after its
 * last worker has finished, so that the next work on the same template need not claim it again.
 */
import type { Clock, Log } from "../../../domain/index.ts";
import { errorText } from "../../../domain/index.ts";
import type { Elections, Leadership } from "../../../gossip/index.ts";

/** Time to keep an unused leadership. */
const LINGER_MS = 3_000;

export interface Leaderships {
  /**
   * Runs `work` under the template's leadership. Returns undefined if another node leads the
   * template or should lead it.
   * @throws AppError no_quorum, and errors of `work`
   */
  use<T>(
    templateId: string,
    work: (leadership: Leadership) => Promise<T>,
  ): Promise<{ readonly result: T } | undefined>;
  /**
   * Releases the leadership at once, even if it is in use, so that another node can continue.
   * @throws no_quorum
   */
  release(templateId: string): Promise<void>;
  /** Calls `listener` when this node may be able to take over a template. */
  onOpportunity(listener: (templateId: string) => void): () => void;
}

export function createLeaderships(elections: Elections, clock: Clock, log: Log): Leaderships {
  const users = new Map<string, number>();
  const leave = (templateId: string) => {
    const left = (users.get(templateId) ?? 1) - 1;
    if (left > 0) return void users.set(templateId, left);
    users.delete(templateId);
    clock.after(LINGER_MS, () => {
      if (users.has(templateId)) return;
      elections.release(templateId).catch((error: unknown) => {
        // The leadership ends with the session at the latest.
        log.debug("a leadership could not be released", {
          template_id: templateId,
          reason: errorText(error),
        });
      });
    });
  };
  return {
    async use(templateId, work) {
      users.set(templateId, (users.get(templateId) ?? 0) + 1);
      try {
        const leadership = await elections.acquire(templateId);
        return leadership === undefined ? undefined : { result: await work(leadership) };
      } finally {
        leave(templateId);
      }
    },
    release: (templateId) => elections.release(templateId),
    onOpportunity: (listener) => elections.onOpportunity(listener),
  };
}
