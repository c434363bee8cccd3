/** Reads the processors and memory of a request. Apart from the schemas, for the command line. */
import { parseSizeBytes } from "../records/artifact.ts";

/** What a template's guests get unless its request says otherwise. */
export const DEFAULT_GUEST_SIZE = { cpuMillis: 2_000, memoryMib: 2_000 } as const;
export const DEFAULT_RESOURCES = {
  cpu: `${DEFAULT_GUEST_SIZE.cpuMillis}m`,
  mem: `${DEFAULT_GUEST_SIZE.memoryMib}Mi`,
} as const;

/** Converts `2000m`, `2` or `0.5` to thousandths of a core. */
export function parseCpuMillis(text: string): number | undefined {
  const match = /^(\d+(?:\.\d+)?)(m?)$/.exec(text.trim());
  if (match === null) return undefined;
  const millis = Math.round(Number(match[1]) * (match[2] === "m" ? 1 : 1_000));
  return millis > 0 && Number.isSafeInteger(millis) ? millis : undefined;
}

/** Converts `2000Mi`, `2g` or plain bytes to MiB, rounded down. */
export function parseMemoryMib(text: string): number | undefined {
  const bytes = /^\d+$/.test(text.trim()) ? Number(text) : parseSizeBytes(text);
  const mib = bytes === undefined ? 0 : Math.floor(bytes / 1024 ** 2);
  return mib > 0 && Number.isSafeInteger(mib) ? mib : undefined;
}
