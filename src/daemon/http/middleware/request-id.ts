/** Gives every request an id: the caller's, if it is valid, or a new one. */
import type { Random } from "../../../domain/index.ts";
import type { AppMiddleware } from "../kit/ports.ts";

const SANE = /^[A-Za-z0-9][A-Za-z0-9._:-]{0,127}$/;

export const chooseRequestId = (given: string | undefined, random: Random): string =>
  given !== undefined && SANE.test(given) ? given : random.uuid();

export const requestId =
  (random: Random): AppMiddleware =>
  async (c, next) => {
    const id = chooseRequestId(c.req.header("x-request-id"), random);
    c.set("requestId", id);
    await next();
    c.res.headers.set("x-request-id", c.get("requestId"));
  };
