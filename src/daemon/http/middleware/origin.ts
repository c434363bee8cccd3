/**
 * Prevents cross-site requests: rejects changes that a browser reports as coming from another site.
 * Other programs send neither header.
 */
import { AppError } from "../../../domain/index.ts";
import { listenerKind, type AppContext } from "../kit/ports.ts";
import { isChange } from "../kit/route-table.ts";

/** @throws AppError forbidden */
export function assertSameOrigin(c: AppContext): void {
  if (!isChange(c.req.method) || listenerKind(c) !== "tcp") return;
  const site = c.req.header("sec-fetch-site");
  const foreignSite = site !== undefined && site !== "same-origin" && site !== "none";
  if (foreignSite || isForeignOrigin(c.req.header("origin"), c.req.header("host"))) {
    throw new AppError("forbidden", "changes from a page of another site are not allowed");
  }
}

export function isForeignOrigin(origin: string | undefined, host: string | undefined): boolean {
  try {
    return origin !== undefined && new URL(origin).host !== host?.toLowerCase();
  } catch {
    return true;
  }
}
