const UNITS = {
  1_024: ["B", "KiB", "MiB", "GiB", "TiB", "PiB"],
  1_000: ["B", "kB", "MB", "GB", "TB"],
} as const;

/**
 * Formats a number of bytes in the largest unit that fits.
 * @param round formats an amount of a unit above bytes; one decimal by default
 */
export function formatBytes(
  bytes: number,
  round = (amount: number): string => amount.toFixed(1),
  base: keyof typeof UNITS = 1_024,
): string {
  const units = UNITS[base];
  let amount = bytes;
  let at = 0;
  for (; amount >= base && at < units.length - 1; at++) amount /= base;
  return `${at === 0 ? Math.round(amount) : round(amount)} ${units[at] ?? ""}`;
}

/**
 * Formats a size that somebody has chosen. It is exact, because 2000 MiB must not read as 2 GiB.
 */
export const formatMebibytes = (mib: number): string =>
  mib % 1_024 === 0 ? `${mib / 1_024} GiB` : `${mib} MiB`;
