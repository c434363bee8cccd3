/** The architectures whose guests a node runs. */
import { DEFAULT_ARCHITECTURE } from "../../domain/core.ts";
import { HOST_ARCHITECTURE } from "../../system/architecture.ts";

/**
 * Lists the architectures of a node's templates. A template that names none counts as amd64, and
 * the drivers other than QEMU take such a template on any host.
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
