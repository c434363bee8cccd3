/** `--ulimit`, of sandboxes and of builds. */
import { InvalidArgumentError } from "commander";
import { type Ulimit, parseUlimit } from "../../client/sandboxes/ulimit.ts";

export function collectUlimit(text: string, before: readonly Ulimit[] = []): Ulimit[] {
  const ulimit = parseUlimit(text);
  if (ulimit === undefined)
    throw new InvalidArgumentError("must be NAME=SOFT[:HARD], such as nofile=1024.");
  return [...before, ulimit];
}
