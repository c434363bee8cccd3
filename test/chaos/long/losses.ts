/** Decides whether a failed task was work on a lost host. No other task may fail. */
import type { ProxiedRequest } from "./balancer.ts";

export interface Loss {
  readonly address: string;
  readonly at: number;
  /** The host's rows of sandboxes and the names of its volumes, which contain their tasks' ids. */
  readonly contents: string;
}

export interface Failure {
  readonly task: string;
  readonly user: string;
  readonly beganAt: number;
  readonly endedAt: number;
}

/** @returns what the task has lost with a host, or undefined if it has lost nothing */
export function findLostWork(
  { task, user, beganAt, endedAt }: Failure,
  losses: readonly Loss[],
  requests: readonly ProxiedRequest[],
): string | undefined {
  for (const { address, at, contents } of losses) {
    if (at < beganAt || at > endedAt) continue;
    if (contents.includes(task)) return `a sandbox or volume on ${address}`;
    const wasCut = (request: ProxiedRequest) =>
      request.user === user && request.address === address && request.endedAt >= at;
    if (requests.some(wasCut)) return `a request to ${address}`;
  }
  return undefined;
}
