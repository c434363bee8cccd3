/** Flags for a guest's resources that templates, builds and sandboxes share. */
import { Option, InvalidArgumentError } from "commander";
import type { CliIo } from "../../client/api/io.ts";
import { parsePlatform } from "../../client/sandboxes/platform.ts";
import { type Ulimit, parseUlimit } from "../../client/sandboxes/docker-values.ts";

export const CPU_UNIT = "in millicores: 1000 is one processor, as --cpus 1 of run";

/** A sandbox has at most this many processors. */
const MAX_LIKELY_COUNT = 64;

/**
 * `--cpu` of templates counts millicores, whereas `--cpus` of sandboxes counts processors. Such a
 * small share is valid, but was probably meant as a number of processors.
 */
export function warnAboutSmallCpu(io: CliIo, millicores: number): void {
  if (millicores > MAX_LIKELY_COUNT) return;
  const meant = `for whole processors, write --cpu ${millicores * 1_000}`;
  io.err(`warning: --cpu ${millicores} is ${millicores / 1_000} of a processor; ${meant}\n`);
}

/** `--platform`, which chooses the architecture of guests. */
export const platformOption = (meaning: string): Option =>
  new Option("--platform <platform>", `amd64 or arm64: the architecture ${meaning}`).argParser(
    parsePlatform,
  );

/** `--ulimit`, of sandboxes and of builds. */
export function collectUlimit(text: string, before: readonly Ulimit[] = []): Ulimit[] {
  const ulimit = parseUlimit(text);
  if (ulimit === undefined)
    throw new InvalidArgumentError("must be NAME=SOFT[:HARD], such as nofile=1024.");
  return [...before, ulimit];
}
