/** Holds back reads of totals over all templates while these are being counted again. */
import type { MiddlewareHandler } from "hono";
import type { Queries } from "../../../domain/index.ts";
import type { AppEnv } from "../kit/ports.ts";

const SHOWS_TOTALS = /^\/ui\/?$|\/(?:compat|cluster|resnapshot|overview)$/;

export const currentTotals =
  (queries: Pick<Queries, "caughtUp">): MiddlewareHandler<AppEnv> =>
  async (c, next) => {
    if (c.req.method === "GET" && SHOWS_TOTALS.test(c.req.path)) await queries.caughtUp?.();
    await next();
  };
