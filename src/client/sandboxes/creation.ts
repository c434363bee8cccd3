/** Prepares the start of a new sandbox. */
import { isAppError } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { BodyOf } from "../api/route-types.ts";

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
