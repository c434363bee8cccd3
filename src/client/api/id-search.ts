/** Searches the cluster for the id that begins with a text. */
import { AppError, isAppError } from "../../domain/core.ts";
import type { Client } from "./client.ts";
import { listAll } from "./pages.ts";

export type IdKind = "sandbox" | "template" | "snapshot" | "artifact" | "job";

const MAX_NAMED = 5;

interface Collection {
  readonly field: string;
  readonly get: (client: Client, id: string) => Promise<unknown>;
  readonly list: (client: Client, text: string) => Promise<Record<string, unknown>[]>;
}

const templates = (kind?: "snapshot"): Collection => ({
  field: "template_id",
  get: (client, id) => client.call("GET /v1/templates/{id}", { params: { id } }),
  list: (client, text) => listAll(client, "GET /v1/templates", { query: { text, kind } }),
});
const records = (kind: "artifact" | "job"): Collection => ({
  field: `${kind}_id`,
  get: (client, id) => client.call(`GET /v1/${kind}s/{id}`, { params: { id } }),
  list: (client) => listAll(client, `GET /v1/${kind}s`),
});
const COLLECTIONS: Readonly<Record<IdKind, Collection>> = {
  sandbox: {
    field: "sandbox_id",
    get: (client, id) =>
      client.call("GET /v1/sandboxes/{id}", { params: { id }, query: { all: true } }),
    list: (client) => listAll(client, "GET /v1/sandboxes", { query: { cluster: true, all: true } }),
  },
  template: templates(),
  snapshot: templates("snapshot"),
  artifact: records("artifact"),
  job: records("job"),
};

/** Any other error is left to the command, which gets it again. */
const isUnknown = (error: unknown): boolean =>
  isAppError(error) && (error.code.endsWith("not_found") || error.code === "peer_unreachable");

/** See `expandId`. */
export async function findByPrefix(client: Client, kind: IdKind, text: string): Promise<string> {
  const { field, get, list } = COLLECTIONS[kind];
  if (!(await get(client, text).then(() => false, isUnknown))) return text;
  const items = await list(client, text);
  // The name of a snapshot, or of a sandbox on a node that does not respond.
  if (items.some((item) => (item["name"] ?? item["display_name"]) === text)) return text;
  const found = items.filter((item) => {
    const id = String(item[field]);
    return id.startsWith(text) || id.replace(/^(sb|tpl|snap|rfs)-/, "").startsWith(text);
  });
  const live = found.filter((item) => item["status"] !== "DELETED");
  const ids = [...new Set((live.length > 0 ? live : found).map((item) => String(item[field])))];
  if (ids.length <= 1) return ids[0] ?? text;
  const named = ids.slice(0, MAX_NAMED).join(", ") + (ids.length > MAX_NAMED ? ", …" : "");
  throw new AppError("invalid_request", `${ids.length} ids begin with ${text}: ${named}`, {
    meta: { hint: "type more of the id" },
  });
}
