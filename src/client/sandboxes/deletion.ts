/** Deletes a sandbox. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";

/** With `force`, a sandbox that is gone already is no error. */
export async function deleteSandbox(client: Client, id: string, force = false): Promise<void> {
  await client.call("DELETE /v1/sandboxes/{id}", { params: { id } }).catch((error: unknown) => {
    if (!force || !isAppError(error, "sandbox_not_found")) throw error;
  });
}
