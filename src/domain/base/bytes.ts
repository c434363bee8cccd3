const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];

/**
 * Formats a number of bytes in the largest unit that fits, rounded to one decimal. pretty-bytes
 * would cut the decimal off, and load the locale's data in each command.
 */
export function formatBytes(bytes: number): string {
  let amount = bytes;
  let at = 0;
  for (; amount >= 1_024 && at < UNITS.length - 1; at++) amount /= 1_024;
  return `${at === 0 ? Math.round(amount) : amount.toFixed(1)} ${UNITS[at] ?? ""}`;
}

/**
 * Formats a size that somebody has chosen. It is exact, because 2000 MiB must not read as 2 GiB.
 */
export const formatMebibytes = (mib: number): string =>
  mib % 1_024 === 0 ? `${mib / 1_024} GiB` : `${mib} MiB`;
