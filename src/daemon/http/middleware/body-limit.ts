/**
 * Rejects bodies over LIMITS.requestBodyBytes before any handler reads them. Uploads have no such
 * limit.
 */
import { boundBody } from "../kit/body.ts";
import type { AppMiddleware } from "../kit/ports.ts";
import { isChange, routePolicy } from "../kit/route-table.ts";

/** @throws AppError payload_too_large */
export const bodyLimit: AppMiddleware = async (c, next) => {
  if (isChange(c.req.method) && routePolicy(c).upload === undefined) await boundBody(c);
  await next();
};
