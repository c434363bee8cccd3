/**
 * One project's claims on this node: those that wait for a decision, and those that are granted.
 */
import {
  RESOURCES,
  START_WINDOW_MS,
  sumAmounts,
  toAmounts,
  type Amounts,
  type Clock,
} from "../../../domain/index.ts";
import {
  BUILD_KEY,
  CACHE_KEY,
  CHECKPOINT_KEY,
  SANDBOX_KEY,
  UPLOAD_KEY,
  TEMPLATE_KEY,
  VOLUME_KEY,
  type Holding,
} from "./holdings.ts";
import type { NodeReport } from "./quota-rpc.ts";

/** Longest time that a record takes to reach the other nodes. */
const SPREAD_MS = 30_000;

export interface Demand {
  /** What each object takes when the operation has succeeded. */
  readonly holdings: readonly Holding[];
  /** Number of sandboxes that begin to run. */
  readonly starts?: number | undefined;
}

export interface Claim {
  /** Call this when the objects exist, and count by themselves. */
  done(): void;
  /** Call this when the operation has failed. Does nothing after `done`. */
  cancel(): void;
}

export interface WaitingClaim extends Demand {
  readonly ticket: number;
  readonly grant: (claim: Claim) => void;
  readonly refuse: (error: unknown) => void;
}

/** Merges holdings by key. Of an object and the claims for it, the greatest amount counts. */
export function mergeHoldings(holdings: Iterable<Holding>): Map<string, Partial<Amounts>> {
  const merged = new Map<string, Partial<Amounts>>();
  for (const { key, amounts } of holdings) {
    const before = merged.get(key);
    const greatest = before && toAmounts((name) => Math.max(before[name] ?? 0, amounts[name] ?? 0));
    merged.set(key, greatest ?? amounts);
  }
  return merged;
}

/** Sums up what a project has on a node. */
export function reportHoldings(holdings: Iterable<Holding>): NodeReport {
  const merged = [...mergeHoldings(holdings)];
  const withKey = (prefix: string) => merged.filter(([key]) => key.startsWith(prefix));
  const bytesOf = (prefix: string) =>
    withKey(prefix).reduce((sum, [, { disk_bytes = 0 }]) => sum + disk_bytes, 0);
  const own = merged.flatMap(([key, amounts]) => (key.startsWith(TEMPLATE_KEY) ? [] : amounts));
  return {
    used: sumAmounts(own),
    sandbox_bytes: bytesOf(SANDBOX_KEY),
    volume_bytes: bytesOf(VOLUME_KEY),
    checkpoint_bytes: bytesOf(CHECKPOINT_KEY),
    upload_bytes: bytesOf(UPLOAD_KEY),
    build_bytes: bytesOf(BUILD_KEY),
    cache_bytes: bytesOf(CACHE_KEY),
    waiting: [],
    templates: withKey(TEMPLATE_KEY).map(([key, { disk_bytes: bytes = 0 }]) => ({
      id: key.slice(TEMPLATE_KEY.length),
      bytes,
    })),
  };
}

/** The resources that a demand names, also with an amount of 0. */
export const namedResources = ({ holdings, starts }: Demand) =>
  RESOURCES.filter((resource) =>
    resource === "starts_per_minute"
      ? starts !== undefined
      : holdings.some(({ amounts }) => resource in amounts),
  );

/** Joins demands that are decided together. */
export function joinDemands(demands: readonly Demand[]): Demand {
  const starts = demands.flatMap((demand) => demand.starts ?? []);
  return {
    holdings: demands.flatMap(({ holdings }) => holdings),
    starts: starts.length === 0 ? undefined : starts.reduce((sum, count) => sum + count),
  };
}

export const demandedAmounts = ({ holdings, starts = 0 }: Demand): Amounts =>
  sumAmounts([...holdings.map(({ amounts }) => amounts), { starts_per_minute: starts }]);

interface Start {
  readonly at: number;
  readonly count: number;
}

export class ProjectClaims {
  /** In the order of their tickets. */
  readonly waiting: WaitingClaim[] = [];
  /** True while the other nodes are being asked. */
  isDeciding = false;
  /** The ticket of the latest survey that has reached this node, or was made by it. */
  latestSurvey = 0;
  readonly #clock: Pick<Clock, "monotonic">;
  readonly #granted = new Set<Demand>();
  /** Oldest first, like the next field. */
  readonly #starts = new Set<Start>();
  /** Templates and snapshots whose record this node has written a moment ago. */
  readonly #written = new Set<{ readonly at: number; readonly id: string }>();
  /** The sum of `#starts`. */
  #startCount = 0;

  constructor(clock: Pick<Clock, "monotonic">) {
    this.#clock = clock;
  }

  /** Two surveys with one ticket, or in the wrong order, both count as outdated. */
  noteSurvey(ticket: number): void {
    this.latestSurvey = Math.max(ticket, this.latestSurvey + 1);
  }

  grant(demand: Demand): Claim {
    const start = { at: this.#clock.monotonic(), count: demand.starts ?? 0 };
    if (start.count > 0) this.#starts.add(start);
    this.#startCount += start.count;
    this.#granted.add(demand);
    return {
      done: () => {
        if (!this.#granted.delete(demand)) return;
        const at = this.#clock.monotonic();
        for (const { key } of demand.holdings) {
          if (key.startsWith(TEMPLATE_KEY))
            this.#written.add({ at, id: key.slice(TEMPLATE_KEY.length) });
        }
      },
      cancel: () => {
        if (this.#granted.delete(demand)) this.#forgetStart(start);
      },
    };
  }

  /** Ids of the templates and snapshots that other nodes may not know yet. */
  recentTemplates(): ReadonlySet<string> {
    for (const claim of this.#listExpired(this.#written, SPREAD_MS)) this.#written.delete(claim);
    return new Set([...this.#written].map(({ id }) => id));
  }

  listGranted = (): Holding[] => [...this.#granted].flatMap((demand) => demand.holdings);

  /** @param holdings the project's objects on this node */
  report(holdings: readonly Holding[]): NodeReport {
    for (const start of this.#listExpired(this.#starts, START_WINDOW_MS)) this.#forgetStart(start);
    const report = reportHoldings([...holdings, ...this.listGranted()]);
    const [oldest] = this.#starts;
    return {
      ...report,
      used: sumAmounts([report.used, { starts_per_minute: this.#startCount }]),
      waiting: this.waiting.map((claim) => ({
        ticket: claim.ticket,
        amounts: demandedAmounts(claim),
      })),
      ...(oldest && { start_frees_in_ms: oldest.at + START_WINDOW_MS - this.#clock.monotonic() }),
    };
  }

  #forgetStart(start: Start): void {
    if (this.#starts.delete(start)) this.#startCount -= start.count;
  }

  *#listExpired<T extends { readonly at: number }>(entries: Set<T>, ageMs: number): Generator<T> {
    for (const entry of entries) {
      if (this.#clock.monotonic() - entry.at < ageMs) return;
      yield entry;
    }
  }
}
