/** The files and settings that depend on an architecture. */
import { fileURLToPath } from "node:url";
import { ARCHITECTURES, DEFAULT_ARCHITECTURE } from "../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";

/** Finds a compiled program of `native`. Hosts of other architectures have no such file. */
export function findProgram(name: string, architecture = HOST_ARCHITECTURE): string {
  const file = name.replace(
    /(\.so)?$/,
    `-${ARCHITECTURES[architecture]?.programSuffix ?? architecture}$&`,
  );
  return fileURLToPath(new URL(`../runtime/assets/${file}`, import.meta.url));
}

/** The guest files of a foreign architecture lie beside those of the host's. */
export const toGuestDir = (guestDir: string, architecture: string): string =>
  architecture === HOST_ARCHITECTURE ? guestDir : `${guestDir}-${architecture}`;

/**
 * Lists the architectures of a node's templates. Earlier releases ran the other drivers on any
 * host, and their templates count as amd64, so those drivers keep taking them.
 */
export function listOwnArchitectures(
  configured: readonly string[],
  driver: string,
): readonly string[] {
  if (configured.length > 0) return configured;
  return driver === "qemu"
    ? [HOST_ARCHITECTURE]
    : [...new Set([HOST_ARCHITECTURE, DEFAULT_ARCHITECTURE])];
}
