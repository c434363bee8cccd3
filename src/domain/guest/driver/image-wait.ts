/** The note of a sandbox whose guest waits for the disk server. */
const WAITS = "its guest waits for parts of its image";

/** @param problem why the parts cannot be fetched; undefined while they are only slow */
export const describeImageWait = (problem: string | undefined): string =>
  problem === undefined ? WAITS : `${WAITS}: ${problem}`;

export const isImageMissing = (note: string | undefined): boolean =>
  note !== undefined && note !== WAITS;
