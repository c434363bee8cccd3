import type { PruneRequest } from "../../domain/index.ts";
import type { Client } from "./client.ts";

/** The daemon responds only when all images are deleted, and all nodes have rewritten their packs. */
const SILENCE_MS = 60 * 60_000;

export const prune = (client: Client, body: PruneRequest) =>
  client.call("POST /v1/prune", { body, silenceMs: SILENCE_MS });
