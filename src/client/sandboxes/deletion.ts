/** Deletes a sandbox. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import { sandboxPath } from "../api/sandbox-path.ts";

/** With `force`, a sandbox that is gone already is no error. */
export async function deleteSandbox(client: Client, id: string, force = false): Promise<void> {
  await client.json(sandboxPath(id), { method: "DELETE" }).catch((error: unknown) => {
    if (!force || !isAppError(error, "sandbox_not_found")) throw error;
  });
}
