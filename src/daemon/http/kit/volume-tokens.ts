/**
 * The token of a volume's files is its client's API key, encrypted for that volume. So the token
 * opens nothing else, and ends when the key is revoked.
 */
import type { AppContext, TokenCipher } from "./ports.ts";
import { targetParam } from "./route-table.ts";

const KEY_HEADERS = ["authorization", "x-api-key"];
const TOKEN = /^Bearer vol_([0-9a-f]{64})([\w-]+)$/;
/** For clients without a key, because Python's SDK sends no request with an empty token. */
const NO_KEY = "unused";

export async function createVolumeToken(
  c: AppContext,
  cipher: TokenCipher | undefined,
  name: string,
): Promise<string> {
  const given = KEY_HEADERS.map((header) => c.req.header(header));
  if (cipher === undefined || !given.some(Boolean)) return NO_KEY;
  const { key_id, data } = await cipher.encrypt(JSON.stringify(given), ["volume", name]);
  return `vol_${key_id}${Buffer.from(data, "base64").toString("base64url")}`;
}

/** Returns the headers that the token stands for, or else those of the request. */
export async function readVolumeToken(
  c: AppContext,
  cipher: TokenCipher | undefined,
): Promise<(name: string) => string | undefined> {
  const sent = c.req.header("authorization") ?? "";
  if (sent === `Bearer ${NO_KEY}`) return () => undefined;
  const [, key_id, data = ""] = TOKEN.exec(sent) ?? [];
  const text =
    key_id &&
    (await cipher?.decrypt({ key_id, data }, ["volume", targetParam(c)]).catch(() => undefined));
  if (!text) return (name) => c.req.header(name);
  const given = JSON.parse(text) as (string | null)[];
  return (name) => given[KEY_HEADERS.indexOf(name.toLowerCase())] ?? undefined;
}
