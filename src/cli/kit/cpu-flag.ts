/** `--cpu` of templates counts millicores, whereas `--cpus` of sandboxes counts processors. */
import type { CliIo } from "../../client/api/io.ts";

export const CPU_UNIT = "in millicores: 1000 is one processor, as --cpus 1 of run";

/** A sandbox has at most this many processors. */
const MAX_LIKELY_COUNT = 64;

/** Such a small share is valid, but was probably meant as a number of processors. */
export function warnAboutSmallCpu(io: CliIo, millicores: number): void {
  if (millicores > MAX_LIKELY_COUNT) return;
  const meant = `for whole processors, write --cpu ${millicores * 1_000}`;
  io.err(`warning: --cpu ${millicores} is ${millicores / 1_000} of a processor; ${meant}\n`);
}
