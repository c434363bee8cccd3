/**
 * Asks a probe that was loaded into a daemon for its report. The daemon gives SIGUSR2 a meaning,
 * and Node.js SIGUSR1. A process without a probe ignores this signal.
 */
export const PROBE_SIGNAL = "SIGURG";
