/** Responses that are not streams. */
import type { ServerResponse } from "node:http";
import { ANY_SITE } from "../gateway/signed-request.ts";

/** A browser must not run what a sandbox contains as a page of this server. */
export const SAFE_HEADERS = {
  ...ANY_SITE,
  "cache-control": "no-store",
  "content-security-policy": "sandbox; default-src 'none'",
  "x-content-type-options": "nosniff",
} as const;

export function sendJson(response: ServerResponse, status: number, body: unknown): void {
  if (response.headersSent) return void response.destroy();
  const bytes = Buffer.from(JSON.stringify(body));
  response.writeHead(status, {
    ...SAFE_HEADERS,
    "content-type": "application/json",
    "content-length": bytes.length,
  });
  response.end(bytes);
}
