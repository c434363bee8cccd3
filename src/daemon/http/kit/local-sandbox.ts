/** Finds the sandbox that a request names among those of this node. */
import type { SandboxInfo } from "../../../domain/index.ts";
import type { AppDeps } from "./ports.ts";

/** An id takes precedence over a name, as in the services that act on the sandbox. */
export function findLocalSandbox(
  services: Pick<AppDeps["services"], "sandboxes">,
  idOrName: string,
): SandboxInfo | undefined {
  const sandboxes = services.sandboxes.listLocal();
  return (
    sandboxes.find(({ sandbox_id }) => sandbox_id === idOrName) ??
    sandboxes.find(({ name }) => name === idOrName)
  );
}
