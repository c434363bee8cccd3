/** Finds the sandbox that a request names among those of this node. */
import { findSandbox, type SandboxInfo } from "../../../domain/index.ts";
import type { AppDeps } from "./ports.ts";

/** An id takes precedence over a name, as in the services that act on the sandbox. */
export function findLocalSandbox(
  services: Pick<AppDeps["services"], "sandboxes">,
  idOrName: string,
): SandboxInfo | undefined {
  return findSandbox(services.sandboxes.listLocal(idOrName), idOrName);
}
