/** The defaults and the limit of a readiness probe. Apart from its schema, for the command line. */
export const PROBE_DEFAULTS = {
  timeout_ms: 30_000,
  period_ms: 500,
  success_threshold: 1,
  failure_threshold: 60,
} as const;

export const MAX_PROBE_TIMEOUT_MS = 600_000;
