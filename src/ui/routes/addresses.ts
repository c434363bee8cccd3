import type { UiContext } from "./context.ts";

/** Address of the page with its query. */
export function pagePath(c: UiContext): string {
  const { pathname, search } = new URL(c.req.url);
  return pathname + search;
}
