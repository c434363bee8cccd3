/**
 * Requests with a signature for one file of a sandbox. Those that E2B's clients make for a plain
 * address name no sandbox: the signature identifies it.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { SignedFile } from "../../control/sandboxes/access/signed-files.ts";

/** @returns undefined for any other request */
export function parseSignedFile({
  method,
  url = "",
}: Pick<IncomingMessage, "method" | "url">): SignedFile | undefined {
  if (!url.startsWith("/files?")) return undefined;
  const query = new URLSearchParams(url.slice(url.indexOf("?")));
  const signature = query.get("signature");
  if (signature === null) return undefined;
  const expires = query.get("signature_expiration");
  return {
    path: query.get("path") ?? "",
    user: query.get("username") ?? "",
    operation: method === "POST" ? "write" : "read",
    ...(expires === null ? {} : { expires }),
    signature,
  };
}

/**
 * Lets pages of any site use envd's protocol: it needs a token that no browser sends by itself.
 */
export const ANY_SITE = {
  "access-control-allow-origin": "*",
  "access-control-expose-headers": "*",
} as const;

/** Responds to a browser's CORS preflight request. */
export function sendPreflight({ headers }: IncomingMessage, response: ServerResponse): void {
  response.writeHead(204, {
    ...ANY_SITE,
    "access-control-allow-methods": "GET, HEAD, POST",
    "access-control-allow-headers": headers["access-control-request-headers"] ?? "*",
    "access-control-max-age": "7200",
  });
  response.end();
}
