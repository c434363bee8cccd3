/** Requests a new sandbox. */
import { isAppError } from "../../domain/core.ts";
import type { SandboxInfo } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import type { BodyOf } from "../api/route-types.ts";

/** Polls for what another node has just done. */
export const POLL = { times: 20, pauseMs: 250 } as const;

export type StartRequest = BodyOf<"POST /v1/sandboxes">;

export async function createMissingVolumes(client: Client, { volumes = [], node }: StartRequest) {
  let home = node;
  const missing: string[] = [];
  for (const { name } of volumes) {
    try {
      const found = await client.call("GET /v1/volumes/{name}", { params: { name } });
      home = found.node_id;
    } catch (error) {
      if (!isAppError(error, "volume_not_found")) throw error;
      missing.push(name);
    }
  }
  for (const name of missing) {
    try {
      const made = await client.call("POST /v1/volumes", { body: { name, node: home } });
      home = made.node_id;
    } catch (error) {
      if (!isAppError(error, "volume_already_exists")) throw error;
    }
  }
}

/** The node may learn of a new template's replicas a moment after the end of its job. */
export async function requestSandbox(
  { clock }: CliIo,
  client: Client,
  body: StartRequest,
  { isNew, signal }: { isNew: boolean; signal: AbortSignal },
): Promise<SandboxInfo> {
  for (let left = isNew ? POLL.times : 0; ; left--) {
    try {
      return await client.call("POST /v1/sandboxes", { body, signal, silenceMs: 0 });
    } catch (error) {
      if (left === 0 || !isAppError(error, "template_has_no_ready_replica")) throw error;
      await clock.sleep(POLL.pauseMs, { signal });
    }
  }
}
