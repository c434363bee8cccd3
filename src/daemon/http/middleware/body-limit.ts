/**
 * Refuses bodies over LIMITS.requestBodyBytes before any handler reads them. Uploads have no such
 * limit.
 */
import { boundBody } from "../kit/body.ts";
import type { AppMiddleware } from "../kit/ports.ts";
import { isUpload } from "../kit/upload.ts";
import { isChange } from "./least-roles.ts";

/** @throws AppError payload_too_large */
export const bodyLimit: AppMiddleware = async (c, next) => {
  if (isChange(c.req.method) && !isUpload(c.req.method, c.req.path)) await boundBody(c);
  await next();
};
