/** The architectures whose guests a node runs. */
import { DEFAULT_ARCHITECTURE } from "../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";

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
