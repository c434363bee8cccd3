/**
 * Makes forms idempotent: each has a key from the server, so that a double click or a reload acts
 * only once.
 */

import { hash } from "node:crypto";
import { LRUCache } from "lru-cache";
import type { InputValues } from "../models/inputs.ts";
import type { UiContext } from "./context.ts";

/** Not for long, because a result may be a new token. */
const KEPT = { max: 1_000, ttl: 10 * 60_000, ttlAutopurge: true };

/** A form that is changed and sent again is another submission. Blank without the form's key. */
export const submissionKey = (c: UiContext, values: InputValues): string =>
  values["idempotency_key"]
    ? hash("sha256", JSON.stringify([c.get("session").id, c.req.url, values]))
    : "";

export interface Submissions<T> {
  /**
   * Runs the action once per key, and gives every later call the same result. After a failure the
   * key can be used again.
   */
  once(key: string, act: () => Promise<T>): Promise<T>;
}

export function createSubmissions<T>(): Submissions<T> {
  const results = new LRUCache<string, Promise<T>>(KEPT);
  return {
    once(key, act) {
      if (key === "") return act();
      const before = results.get(key);
      if (before !== undefined) return before;
      const result = act();
      results.set(key, result);
      result.catch(() => results.delete(key));
      return result;
    },
  };
}
