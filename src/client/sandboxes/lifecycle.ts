/** Changes a sandbox's state. */
import type { Client } from "../api/client.ts";
import type { BodyOf } from "../api/route-types.ts";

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
