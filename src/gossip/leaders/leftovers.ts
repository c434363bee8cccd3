/**
 * Drops records that the cluster no longer needs: sessions of removed nodes, and leaderships of
 * templates that are gone along with their jobs. A record is dropped only when no node can rely on
 * it any more, so that there are never two nodes that do.
 */
import {
  CLUSTER,
  CLUSTER_MAINTENANCE,
  endWatched,
  isOver,
  watchLeftMs,
  watchSession,
  type LeaderRecord,
  type SessionRecord,
  type WatchedSession,
} from "../../domain/index.ts";
import type { Deps, Registers } from "../ports/ports.ts";

type LeftoverDeps = Pick<Deps, "catalog" | "members" | "clock"> & {
  readonly registers: Registers;
};

export class Leftovers {
  readonly #deps: LeftoverDeps;
  readonly #watches = new Map<string, WatchedSession>();

  constructor(deps: LeftoverDeps) {
    this.#deps = deps;
  }

  /**
   * True when there is something to drop. Call it regularly, because it watches sessions over time.
   */
  isAny(): boolean {
    return this.#sessions().length + this.#leaders().length > 0;
  }

  /** @throws AppError no_quorum */
  async drop(): Promise<void> {
    const { registers } = this.#deps;
    // Leaderships first: a leadership without a session is over only until that session reappears.
    for (const { template_id, epoch } of this.#leaders()) {
      await registers.update("leader", template_id, (current) =>
        current?.epoch === epoch ? null : undefined,
      );
    }
    for (const [nodeId, watched] of this.#sessions()) {
      await registers.update("session", nodeId, (current) =>
        current?.ended === true || endWatched(current, watched) !== undefined ? null : undefined,
      );
      this.#watches.delete(nodeId);
    }
  }

  /** Sessions of nodes that are not members, if they have ended or were silent for a term. */
  #sessions(): (readonly [string, WatchedSession])[] {
    const { catalog, members, clock } = this.#deps;
    const nowMs = clock.monotonic();
    return [...catalog.list("session", { owner: CLUSTER })].flatMap(({ value }) => {
      if (value === undefined || members.has(value.node_id)) return [];
      const watched = watchSession(this.#watches.get(value.node_id), value, nowMs);
      this.#watches.set(value.node_id, watched);
      const isSilent = watchLeftMs(watched, value.term_ms, nowMs) <= 0;
      return value.ended || isSilent ? [[value.node_id, watched] as const] : [];
    });
  }

  #leaders(): LeaderRecord[] {
    const { catalog } = this.#deps;
    const left = [...catalog.list("leader", { owner: CLUSTER })].flatMap(({ id, value }) => {
      const isNeeded = id === CLUSTER_MAINTENANCE || catalog.get(CLUSTER, "template", id)?.value;
      return value === undefined || isNeeded || !this.#isFree(value) ? [] : [value];
    });
    if (left.length === 0) return left;
    const jobs = [...catalog.list("job", { owner: CLUSTER })];
    const atWork = new Set(jobs.map(({ value }) => value?.template_id));
    return left.filter(({ template_id }) => !atWork.has(template_id));
  }

  #isFree(leader: LeaderRecord): boolean {
    const { catalog, members } = this.#deps;
    const session: SessionRecord | undefined = catalog.get(
      CLUSTER,
      "session",
      leader.node_id,
    )?.value;
    const isGone = session === undefined && !members.has(leader.node_id);
    return leader.released || isGone || isOver(leader, session);
  }
}
