/**
 * Rejects bodies over LIMITS.requestBodyBytes, or over their route's own limit, before any handler
 * reads them. Uploads have no such limit.
 */
import { boundBody } from "../kit/body.ts";
import type { AppMiddleware } from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";

/** @throws AppError payload_too_large */
export const bodyLimit: AppMiddleware = async (c, next) => {
  if (isChange(c.req.method)) {
    const { upload, maxBodyBytes } = routePolicy(c);
    if (upload === undefined) await boundBody(c, maxBodyBytes);
  }
  await next();
};
