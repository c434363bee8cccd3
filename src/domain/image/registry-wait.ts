/** A pull's wait for a registry that has responded with 429. */
import { isAppError } from "../base/errors.ts";

export interface RegistryWait {
  readonly registry: string;
  /** When the node contacts the registry again. */
  readonly retry_at: string;
}

/** `reason` of a `registry_unavailable` whose request could not wait for the end of a limit. */
export const RATE_LIMITED = "rate_limited";

export const describeRegistryWait = ({ registry, retry_at }: RegistryWait): string =>
  `waiting for registry ${registry}, which limits requests; next attempt at ${retry_at.slice(11, 19)} UTC`;

/** Returns undefined for all other errors. */
export function readRateLimit(error: unknown): { wait: RegistryWait; ms: number } | undefined {
  if (!isAppError(error) || error.meta["reason"] !== RATE_LIMITED) return undefined;
  const { host, retry_at, retry_after_ms } = error.meta;
  return {
    wait: { registry: String(host), retry_at: String(retry_at) },
    ms: Number(retry_after_ms),
  };
}
