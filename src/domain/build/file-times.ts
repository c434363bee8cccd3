/**
 * The modification times of an upload's entries. They travel apart from the archive, so that a new
 * checkout of equal files is neither sent again nor misses the build cache.
 */

const TIME_BYTES = 8;

/** @param seconds since 1970 for each entry; NaN stands for the time of the build */
export function encodeFileTimes(seconds: readonly number[]): Uint8Array {
  const view = new DataView(new ArrayBuffer(seconds.length * TIME_BYTES));
  for (const [at, time] of seconds.entries()) view.setFloat64(at * TIME_BYTES, time);
  return new Uint8Array(view.buffer);
}

export const fileTimesBytes = (entries: number): number => entries * TIME_BYTES;

/** The times that both tar's octal field and ext4 can hold. */
const MAX_SECONDS = 8 ** 11 - 1;

/** Reads the time of an entry. Undefined stands for the time of the build. */
export function readFileTime(times: Uint8Array, index: number): number | undefined {
  if (fileTimesBytes(index + 1) > times.length) return undefined;
  const time = new DataView(times.buffer, times.byteOffset).getFloat64(index * TIME_BYTES);
  return Number.isNaN(time) ? undefined : Math.min(Math.max(Math.floor(time), 0), MAX_SECONDS);
}
