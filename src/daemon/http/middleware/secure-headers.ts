/**
 * Adds the common headers to every response. Headers that a handler has set, such as the page's
 * policy, stay.
 */
import { API_HEADERS } from "../kit/response.ts";
import type { AppMiddleware } from "../kit/ports.ts";

const DEFAULTS = Object.entries(API_HEADERS).filter(([name]) => name !== "content-type");

export const secureHeaders: AppMiddleware = async (c, next) => {
  await next();
  const { headers } = c.res;
  for (const [name, value] of DEFAULTS) if (!headers.has(name)) headers.set(name, value);
};
