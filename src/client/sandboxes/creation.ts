/** Prepares the start of a new sandbox. */
import { createMissingVolumes } from "../../domain/core.ts";
import type { Client } from "../api/client.ts";
import type { BodyOf } from "../api/route-types.ts";

export type StartRequest = BodyOf<"POST /v1/sandboxes">;

export const prepareVolumes = (client: Client, request: StartRequest): Promise<void> =>
  createMissingVolumes(request, {
    get: (name) => client.call("GET /v1/volumes/{name}", { params: { name } }),
    create: (body) => client.call("POST /v1/volumes", { body }),
  });
