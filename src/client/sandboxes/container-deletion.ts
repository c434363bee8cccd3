/** Deletes a sandbox that may have anonymous volumes. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";

/** Like `deleteSandbox`, and says whether the sandbox's anonymous volumes are deleted or kept. */
export async function deleteContainer(
  client: Client,
  id: string,
  { volumes, force = false }: { readonly volumes: boolean; readonly force?: boolean },
): Promise<void> {
  try {
    await client.call("DELETE /v1/sandboxes/{id}", {
      params: { id },
      query: { volumes },
      silenceMs: 0,
    });
  } catch (error) {
    if (!force || !isAppError(error, "sandbox_not_found")) throw error;
  }
}
