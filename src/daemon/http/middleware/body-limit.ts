/**
 * Rejects bodies over LIMITS.requestBodyBytes, or over their route's own limit, before any handler
 * reads them. Uploads have no such limit.
 */
import { boundBody } from "../kit/body.ts";
import type { AppContext } from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";

/**
 * @returns a promise only if the body has to be counted
 * @throws AppError payload_too_large
 */
export function limitBody(c: AppContext): Promise<void> | undefined {
  const { upload, maxBodyBytes } = routePolicy(c);
  return isChange(c.req.method) && upload === undefined ? boundBody(c, maxBodyBytes) : undefined;
}
