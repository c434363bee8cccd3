/** Changes a sandbox's state, waits for its end, and deletes it. */
import type { Client } from "../api/client.ts";
import type { BodyOf } from "../api/route-types.ts";
import { isAppError, toExitCode } from "../../domain/core.ts";

export type SandboxAction = "stop" | "start" | "pause" | "resume" | "resize" | "signal" | "fork";

/** Has no time limit: saving or booting a guest can take minutes. */
export const changeSandbox = <Action extends SandboxAction>(
  client: Client,
  id: string,
  action: Action,
  body: BodyOf<`POST /v1/sandboxes/{id}/${Action}`>,
) =>
  client.call(
    `POST /v1/sandboxes/{id}/${action}`,
    ...([{ params: { id }, body, silenceMs: 0 }] as never),
  );

/** With `force`, a sandbox that is gone already is no error. */
export async function deleteSandbox(client: Client, id: string, force = false): Promise<void> {
  await client.call("DELETE /v1/sandboxes/{id}", { params: { id } }).catch((error: unknown) => {
    if (!force || !isAppError(error, "sandbox_not_found")) throw error;
  });
}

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

/** Waits for a sandbox's end. */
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
