/** Reads query parameters of E2B's clients. */
import { LIMITS } from "../../../domain/index.ts";
import type { AppContext } from "../kit/ports.ts";
import { notOffered } from "./body.ts";

/** @throws AppError invalid_request */
export function readCount(c: AppContext, name: string): number | undefined {
  const text = c.req.query(name);
  if (text === undefined || text === "") return undefined;
  if (/^\d{1,16}$/.test(text)) return Number(text);
  throw notOffered(name, "must be a whole number");
}

/** @returns milliseconds @throws AppError invalid_request */
export function readTime(c: AppContext, name: string): number | undefined {
  const text = c.req.query(name);
  if (text === undefined || text === "") return undefined;
  const time = Date.parse(text);
  if (!Number.isNaN(time)) return time;
  throw notOffered(name, "must be a time such as 2026-01-02T03:04:05Z");
}

/** @throws AppError invalid_request */
export function readPage(c: AppContext, max: number = LIMITS.pageDefault) {
  const limit = Math.min(Math.max(1, readCount(c, "limit") ?? max), max);
  const next = c.req.query("nextToken");
  return { limit, ...(next ? { next_token: next } : {}) };
}
