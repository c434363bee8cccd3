/** Lets the beginning of an id stand for the id. */
import type { Client } from "./client.ts";
import type { IdKind } from "./id-search.ts";

const KIND_OF_PREFIX: Readonly<Record<string, IdKind>> = {
  sb: "sandbox",
  tpl: "template",
  snap: "snapshot",
  rfs: "artifact",
};

/** Fewer than four digits are more likely a name, or an id that a user has chosen. */
export const PARTIAL_ID = /^(?:(sb|tpl|snap|rfs)-[0-9a-f]{4,23}|[0-9a-f]{4}[0-9a-f-]{0,31})$/;

/**
 * Returns the id that begins with the text, or else the text. Names and whole ids come first.
 * @throws AppError invalid_request when several ids begin with it
 */
export async function expandId(client: Client, kind: IdKind, text: string): Promise<string> {
  const match = PARTIAL_ID.exec(text);
  if (match === null) return text;
  const { findByPrefix } = await import("./id-search.ts");
  return findByPrefix(client, KIND_OF_PREFIX[match[1] ?? ""] ?? kind, text);
}
