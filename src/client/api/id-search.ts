/** Searches the cluster for the id that begins with a text. */
import { AppError, isAppError } from "../../domain/core.ts";
import type { Client } from "./client.ts";
import { allPages } from "./pages.ts";

export type IdKind = "sandbox" | "template" | "snapshot" | "artifact" | "job";

const MAX_NAMED = 5;

interface Collection {
  readonly path: string;
  readonly field: string;
  readonly query?: (text: string) => Record<string, string>;
}

const TEMPLATES = { path: "/v1/templates", field: "template_id" } as const;
const COLLECTIONS: Readonly<Record<IdKind, Collection>> = {
  sandbox: {
    path: "/v1/sandboxes",
    field: "sandbox_id",
    query: () => ({ cluster: "true", all: "true" }),
  },
  template: { ...TEMPLATES, query: (text) => ({ text }) },
  snapshot: { ...TEMPLATES, query: (text) => ({ text, kind: "snapshot" }) },
  artifact: { path: "/v1/artifacts", field: "artifact_id" },
  job: { path: "/v1/jobs", field: "job_id" },
};

/** Any other error is left to the command, which gets it again. */
const isUnknown = (error: unknown): boolean =>
  isAppError(error) && (error.code.endsWith("not_found") || error.code === "peer_unreachable");

/** See `expandId`. */
export async function findByPrefix(client: Client, kind: IdKind, text: string): Promise<string> {
  const { path, field, query } = COLLECTIONS[kind];
  const exact = client.json(`${path}/${text}`, { query: { all: kind === "sandbox" || undefined } });
  if (!(await exact.then(() => false, isUnknown))) return text;
  const items = await allPages<Record<string, unknown>>(client, path, query?.(text));
  // The name of a snapshot, or of a sandbox on a node that does not respond.
  if (items.some((one) => (one["name"] ?? one["display_name"]) === text)) return text;
  const found = items.filter((one) => {
    const id = String(one[field]);
    return id.startsWith(text) || id.replace(/^(sb|tpl|snap|rfs)-/, "").startsWith(text);
  });
  const live = found.filter((one) => one["status"] !== "DELETED");
  const ids = [...new Set((live.length > 0 ? live : found).map((one) => String(one[field])))];
  if (ids.length <= 1) return ids[0] ?? text;
  const named = ids.slice(0, MAX_NAMED).join(", ") + (ids.length > MAX_NAMED ? ", …" : "");
  throw new AppError("invalid_request", `${ids.length} ids begin with ${text}: ${named}`, {
    meta: { hint: "type more of the id" },
  });
}
