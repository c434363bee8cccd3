/**
 * Requests the load of the few nodes between which a start decides. Loads are not gossiped: they
 * would be outdated in a burst, and an idle cluster sends nothing. The response also shows that the
 * node is up, before a start is sent whose fate would be unknown.
 */
import {
  AppError,
  hasMemory,
  formatBytes,
  withStarts,
  type Clock,
  type NodeLoad,
} from "../../../domain/index.ts";

export interface LoadDeps {
  readonly fetchLoad: (nodeId: string, templateId: string) => Promise<NodeLoad>;
  readonly clock: Pick<Clock, "after">;
  /** Called for a node that has not responded, also if nobody waits for it any more. */
  readonly onSilent: (nodeId: string) => void;
}

interface Report {
  readonly load: NodeLoad;
  /** The count of starts that had been sent to the node when the report was requested. */
  readonly sentBefore: number;
}

export interface LoadReports {
  /** Call this in the turn in which the start is sent, so that concurrent starts see each other. */
  current(): ReadonlyMap<string, NodeLoad>;
  readonly errors: ReadonlyMap<string, AppError>;
}

/** Time for which slower nodes are waited for, once a node with enough memory has responded. */
const GRACE_MS = 500;

export const noMemoryError = (nodeId: string, { needed_bytes, free_bytes }: NodeLoad): AppError =>
  new AppError(
    "no_capacity",
    `node ${nodeId} has no memory for another sandbox: about ${formatBytes(needed_bytes)} are ` +
      `needed, and ${formatBytes(free_bytes)} are free`,
    { meta: { needed: needed_bytes, available: free_bytes } },
  );

export class Loads {
  readonly #deps: LoadDeps;
  /** Starts that this node has ever sent to each node. */
  readonly #sent = new Map<string, number>();
  /** Requests under way, which the starts of a burst share. */
  readonly #requests = new Map<string, Promise<Report>>();

  constructor(deps: LoadDeps) {
    this.#deps = deps;
  }

  noteStart(nodeId: string): void {
    this.#sent.set(nodeId, this.#sentTo(nodeId) + 1);
  }

  /** A node that is slow to respond may be in neither part of the result. */
  async collect(nodeIds: readonly string[], templateId: string): Promise<LoadReports> {
    const reports = new Map<string, Report>();
    const errors = new Map<string, AppError>();
    let grace: { cancel(): void } | undefined;
    await new Promise<void>((resolve) => {
      const requests = nodeIds.map(async (nodeId) => {
        try {
          const report = await this.#request(nodeId, templateId);
          reports.set(nodeId, report);
          if (hasMemory(report.load)) grace ??= this.#deps.clock.after(GRACE_MS, resolve);
        } catch (cause) {
          const text = `node ${nodeId} does not respond`;
          errors.set(nodeId, new AppError("peer_unreachable", text, { cause }));
        }
      });
      void Promise.all(requests).then(() => resolve());
    });
    grace?.cancel();
    // In the order of `nodeIds`: the fastest response is this node's own, and must not win ties.
    const current = () =>
      new Map(
        nodeIds.flatMap((nodeId) => {
          const report = reports.get(nodeId);
          if (report === undefined) return [];
          return [[nodeId, withStarts(report.load, this.#sentTo(nodeId) - report.sentBefore)]];
        }),
      );
    return { current, errors };
  }

  #sentTo(nodeId: string): number {
    return this.#sent.get(nodeId) ?? 0;
  }

  #request(nodeId: string, templateId: string): Promise<Report> {
    const key = `${nodeId} ${templateId}`;
    const known = this.#requests.get(key);
    if (known !== undefined) return known;
    const sentBefore = this.#sentTo(nodeId);
    const request = this.#deps
      .fetchLoad(nodeId, templateId)
      .then((load) => ({ load, sentBefore }))
      .finally(() => this.#requests.delete(key));
    request.catch(() => this.#deps.onSilent(nodeId));
    this.#requests.set(key, request);
    return request;
  }
}
