/**
 * Keeps a result for each template that follows from its record, its replicas and the nodes. Only
 * what has changed is evaluated again, so that totals cost no more in a large cluster. A large
 * backlog is worked off in the background; until then a reader sees some old results.
 */
import {
  CLUSTER,
  shareEqual,
  withTimeLimit,
  type Clock,
  type NodeFact,
  type TemplateRecord,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Nodes } from "../records/nodes.ts";

export interface ResultDeps extends NodeDeps<"clock" | "catalog"> {
  readonly nodes: Pick<Nodes, "all" | "onChange">;
}

interface Rule<T> {
  /** Lists the fields of a node on which results depend. */
  nodeTraits(node: NodeFact): unknown;
  /** Returns a JSON value, or undefined for no result. @param nodes sorted by id */
  evaluate(template: TemplateRecord, nodes: readonly NodeFact[]): T | undefined;
  /** Adds a result to the caller's totals, or takes it out. */
  count?(result: T, by: 1 | -1): void;
}

const TEMPLATES_PER_TURN = 50;

export interface Tracked<T> {
  /** Evaluates what has changed, unless that is too much for one turn, and returns the results. */
  readonly read: () => T;
  /** Reports whether `read` would return old results. */
  readonly isBehind: () => boolean;
  /** Resolves when `read` would return current results. */
  readonly caughtUp: () => Promise<void>;
}

/** Nodes that keep coming and going must not keep an operator from seeing the cluster. */
const MAX_WAIT_MS = 5_000;

/** Waits until all have caught up, or for too long. */
export async function allCaughtUp(
  clock: Pick<Clock, "after">,
  all: readonly Pick<Tracked<unknown>, "caughtUp">[],
): Promise<void> {
  await withTimeLimit(Promise.all(all.map((tracker) => tracker.caughtUp())), {
    clock,
    ms: MAX_WAIT_MS,
  });
}

/** @returns the results by template */
export function trackTemplates<T>(
  { catalog, nodes, clock }: ResultDeps,
  rule: Rule<T>,
): Tracked<ReadonlyMap<string, T>> {
  const results = new Map<string, T>();
  const changed = new Set<string>();
  /** The rest of all templates after a node has changed. Even listing them at once is slow. */
  let unlisted: Iterator<{ readonly id: string }> | undefined;
  const waiting: (() => void)[] = [];
  let sorted: readonly NodeFact[] = [];
  let traits = "";
  let latest: T | undefined;
  let isScheduled = false;

  const evaluate = (id: string): void => {
    const before = results.get(id);
    const template = catalog.get(CLUSTER, "template", id)?.value;
    // Most templates have the same result.
    latest = shareEqual(template && rule.evaluate(template, sorted), latest);
    if (before !== undefined) rule.count?.(before, -1);
    if (latest === undefined) return void results.delete(id);
    results.set(id, latest);
    rule.count?.(latest, 1);
  };
  const refreshNodes = (): void => {
    sorted = nodes.all().toSorted((a, b) => (a.node_id < b.node_id ? -1 : 1));
    const present = JSON.stringify(sorted.map((node) => [node.node_id, rule.nodeTraits(node)]));
    if (present === traits) return;
    traits = present;
    unlisted = catalog.list("template")[Symbol.iterator]();
  };
  const hasBacklog = (): boolean => {
    while (unlisted !== undefined && changed.size <= TEMPLATES_PER_TURN) {
      const next = unlisted.next();
      if (next.done === true) unlisted = undefined;
      else changed.add(next.value.id);
    }
    return changed.size > TEMPLATES_PER_TURN;
  };
  const work = (): void => {
    let left = TEMPLATES_PER_TURN;
    for (const id of changed) {
      if (left-- === 0) return;
      evaluate(id);
      changed.delete(id);
    }
  };
  const schedule = (): void => {
    if (isScheduled || !hasBacklog()) return;
    isScheduled = true;
    clock.after(0, () => {
      isScheduled = false;
      refreshNodes();
      work();
      schedule();
      if (!hasBacklog()) for (const resolve of waiting.splice(0)) resolve();
    });
  };
  const isBehind = (): boolean => {
    refreshNodes();
    schedule();
    return hasBacklog();
  };

  catalog.subscribe(({ kind, id }) => {
    if (kind === "template" || kind === "replica") changed.add(id);
    if (kind === "node") refreshNodes();
    schedule();
  });
  nodes.onChange(() => void isBehind());
  return {
    read() {
      if (!isBehind()) work();
      return results;
    },
    isBehind,
    caughtUp: () => new Promise((resolve) => (isBehind() ? waiting.push(resolve) : resolve())),
  };
}
