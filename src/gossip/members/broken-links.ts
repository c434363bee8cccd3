/**
 * Knows which members are up and yet cannot reach each other. A link of this node is broken when
 * direct probes keep failing while probes through other members succeed. Each node reports its own
 * broken links to the others.
 */
import type { Deps } from "../ports/ports.ts";

/** A member that restarts is reached by some nodes before others, but not for this long. */
const BROKEN_AFTER = { ms: 10_000, probes: 3 } as const;
/** Keeps probes small. If a node has more broken links, their other ends report them. */
export const MAX_REPORTED_LINKS = 8;

export interface BrokenLink {
  /** The names of the two members, sorted. */
  readonly nodes: readonly [string, string];
  /** When this node learned of it, in wall-clock milliseconds. */
  readonly since: number;
}

interface BrokenLinkDeps extends Pick<Deps, "members" | "clock" | "log"> {
  readonly isUp: (nodeId: string) => boolean;
  /** Called when a link of this node has broken, or is no longer broken. */
  readonly onOwnChange: () => void;
}

export class BrokenLinks {
  readonly #deps: BrokenLinkDeps;
  /** The members that only others have reached lately. The least recently probed comes first. */
  readonly #failing = new Map<string, { readonly sinceMs: number; probes: number }>();
  readonly #broken = new Set<string>();
  /** By member: the members that it cannot reach. */
  readonly #reports = new Map<string, readonly string[]>();
  /** The last result of `list`, which keeps each link's time. */
  #listed = new Map<string, BrokenLink>();
  readonly #listeners = new Set<() => void>();

  constructor(deps: BrokenLinkDeps) {
    this.#deps = deps;
  }

  isBroken(nodeId: string): boolean {
    return this.#broken.has(nodeId);
  }

  isFailing(nodeId: string): boolean {
    return this.#failing.has(nodeId);
  }

  list(): readonly BrokenLink[] {
    const { members, clock, isUp } = this.#deps;
    const links = new Map<string, BrokenLink>();
    for (const [from, targets] of [[members.self, this.#broken] as const, ...this.#reports]) {
      // The report of a member that this node cannot probe may be outdated.
      if (!isUp(from) || this.isBroken(from)) continue;
      for (const to of targets) {
        if (from === to || !isUp(to)) continue;
        const nodes = from < to ? ([from, to] as const) : ([to, from] as const);
        const key = nodes.join(" ");
        links.set(key, this.#listed.get(key) ?? { nodes, since: clock.now() });
      }
    }
    this.#listed = links;
    return [...links].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, link]) => link);
  }

  onChange(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  /** Returns the failing members in turn. A large cluster's ring would come to them too rarely. */
  nextToProbe(): string | undefined {
    const [first] = this.#failing;
    if (first === undefined) return undefined;
    this.#failing.delete(first[0]);
    this.#failing.set(...first);
    return first[0];
  }

  /** A direct probe has failed, and a probe through another member has succeeded. */
  noteOnlyIndirect(nodeId: string): void {
    const { clock, log, isUp } = this.#deps;
    if (!isUp(nodeId)) return;
    const failing = this.#failing.get(nodeId) ?? { sinceMs: clock.monotonic(), probes: 0 };
    this.#failing.set(nodeId, failing);
    failing.probes++;
    if (this.isBroken(nodeId) || failing.probes < BROKEN_AFTER.probes) return;
    if (clock.monotonic() - failing.sinceMs < BROKEN_AFTER.ms) return;
    this.#broken.add(nodeId);
    log.warn("this node cannot reach a member that other members reach", { node: nodeId });
    this.#deps.onOwnChange();
    this.#notify();
  }

  noteResponse(nodeId: string): void {
    if (this.#clear(nodeId))
      this.#deps.log.info("this node reaches a member again", { node: nodeId });
  }

  /** The member is dead or removed. */
  forget(nodeId: string): void {
    this.#clear(nodeId);
    this.hear(nodeId);
  }

  /** Undefined if no link of this node is broken, so that ordinary probes do not grow. */
  report(): readonly string[] | undefined {
    return this.#broken.size === 0 ? undefined : [...this.#broken].slice(0, MAX_REPORTED_LINKS);
  }

  hear(from: string, unreachable: readonly string[] = []): void {
    if ((this.#reports.get(from) ?? []).join() === unreachable.join()) return;
    if (unreachable.length === 0) this.#reports.delete(from);
    else this.#reports.set(from, unreachable);
    this.#notify();
  }

  /** @returns whether the link was broken */
  #clear(nodeId: string): boolean {
    this.#failing.delete(nodeId);
    if (!this.#broken.delete(nodeId)) return false;
    this.#deps.onOwnChange();
    this.#notify();
    return true;
  }

  #notify(): void {
    this.list();
    for (const listener of this.#listeners) listener();
  }
}
