/** Waits for a sandbox's end. */
import { toExitCode } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";

export async function awaitExitCode(client: Client, typed: string): Promise<number> {
  for (let id = typed; ;) {
    const { sandbox_id, status, end } = await client.call("GET /v1/sandboxes/{id}/wait", {
      params: { id },
      silenceMs: 0,
    });
    if (status === "STOPPED" || status === "DELETED") return toExitCode(end);
    // Another sandbox may get the name.
    id = sandbox_id;
  }
}
