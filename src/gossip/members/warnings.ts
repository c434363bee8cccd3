/**
 * Collects problems between this node and others for the operator. Each one is logged when it
 * begins and from time to time while it lasts, and is part of the cluster's state until it is
 * resolved.
 */
import {
  timestampNow,
  type Clock,
  type ClusterWarning,
  type ErrorCode,
  type Log,
} from "../../domain/index.ts";
import { createThrottle } from "../ports/throttle.ts";

export interface Warnings {
  /** Replaces an earlier warning with the same key. */
  raise(
    key: string,
    warning: { code: ErrorCode; node_id: string; detail: string; advice: string },
  ): void;
  clear(key: string): void;
  /** Removes warnings about nodes that don't match. */
  keepOnly(concerns: (nodeId: string) => boolean): void;
  /** At most one warning per node and code. */
  list(): readonly ClusterWarning[];
  onChange(listener: () => void): () => void;
}

export function createWarnings({ clock, log }: { clock: Clock; log: Log }): Warnings {
  const standing = new Map<string, ClusterWarning>();
  const listeners = new Set<() => void>();
  const mayLog = createThrottle(clock);
  const notify = () => {
    for (const listener of listeners) listener();
  };
  const clear = (key: string): void => {
    const before = standing.get(key);
    if (before === undefined) return;
    standing.delete(key);
    const { node_id: node, code } = before;
    log.info("a problem with another node was resolved", { node, code });
    notify();
  };
  return {
    raise(key, warning) {
      const before = standing.get(key);
      const isSame = before?.code === warning.code;
      const since = isSame ? before.since : timestampNow(clock);
      standing.set(key, { ...warning, since });
      if (!isSame) notify();
      const { code, node_id: node, detail: reason, advice } = warning;
      if (!mayLog(`${node} ${code}`)) return;
      const fields = { node, code, reason, advice };
      // This resolves itself when the other voters are up.
      if (code === "voter_restored") log.warn("a voter has forgotten its promises", fields);
      else log.error("there is a problem with another node", fields);
    },
    clear,
    keepOnly(concerns) {
      for (const [key, { node_id }] of [...standing]) if (!concerns(node_id)) clear(key);
    },
    list() {
      const found = new Map(
        [...standing.values()].map(
          (warning) => [`${warning.node_id} ${warning.code}`, warning] as const,
        ),
      );
      return [...found].sort(([a], [b]) => (a < b ? -1 : 1)).map(([, warning]) => warning);
    },
    onChange(listener) {
      listeners.add(listener);
      return () => listeners.delete(listener);
    },
  };
}
