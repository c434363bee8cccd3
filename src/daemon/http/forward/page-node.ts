/**
 * Keeps a browser at one node behind a load balancer. Sign-ins, the keys of forms and the positions
 * in streams are in that node's memory, so a cookie names it, and other nodes forward to it.
 */
import type { Next } from "hono";
import { getCookie, setCookie } from "hono/cookie";
import { isOpen, needsTokenError, sha256 } from "../kit/callers.ts";
import type { AppContext, AppDeps } from "../kit/ports.ts";
import { findSharedAddress } from "../kit/shared-address.ts";

/** Cookies ignore ports, and each port of a host may lead to other nodes. */
const cookieName = (address: string): string =>
  `tc-node-${sha256(address).toString("hex").slice(0, 8)}`;

/** Returns the other node that serves this browser's page, if it still can. */
export function findPageNode(
  { relay, services }: Pick<AppDeps, "relay" | "services">,
  c: AppContext,
): string | undefined {
  const address = findSharedAddress(c);
  const nodeId = address === undefined ? undefined : getCookie(c, cookieName(address));
  const isOther = nodeId !== undefined && nodeId !== services.nodeId;
  return isOther && relay?.servesPage?.(nodeId) === true ? nodeId : undefined;
}

/** Headers with which the page sees the request as the browser has sent it. */
export function toPageHeaders(c: AppContext): { host: string; "x-forwarded-proto": string } {
  const { host, protocol } = new URL(c.req.url);
  return { host, "x-forwarded-proto": c.req.header("x-forwarded-proto") ?? protocol.slice(0, -1) };
}

/**
 * Runs before the page, on the node that serves it.
 * @throws AppError unauthorized
 */
export async function keepPageNode(
  { services, auth }: Pick<AppDeps, "services" | "auth">,
  c: AppContext,
  next: Next,
): Promise<void> {
  // Without tokens the page has no sign-in, and lets each visitor do everything.
  if (isOpen(auth) && c.get("caller").role !== "admin") throw needsTokenError(auth);
  await next();
  const address = findSharedAddress(c);
  if (address === undefined || getCookie(c, cookieName(address)) === services.nodeId) return;
  if (c.res.headers.get("cache-control")?.includes("public") === true) return;
  const attributes = { path: "/ui", httpOnly: true, sameSite: "Lax" } as const;
  setCookie(c, cookieName(address), services.nodeId, attributes);
}
