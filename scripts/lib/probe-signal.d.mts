export const PROBE_SIGNAL: NodeJS.Signals;
