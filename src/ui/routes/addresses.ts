/** Addresses of pages. */
import type { UiContext } from "./context.ts";

/** Address of the page with its query. */
export const pagePath = (c: UiContext): string => {
  const url = new URL(c.req.url);
  url.searchParams.delete("notice");
  return url.pathname + url.search;
};

/** Returns the filter and page of the list at `path`, if the visitor comes from that list. */
export function findListQuery(c: UiContext, path: string): string {
  const referrer = URL.parse(c.req.header("referer") ?? "");
  if (referrer?.pathname !== path) return "";
  referrer.searchParams.delete("notice");
  return referrer.searchParams.toString();
}

/** Adds the parameters of `query` to an address that has a notice. */
export const withListQuery = (address: string, query: string): string =>
  query === "" ? address : `${address}&${new URLSearchParams(query).toString()}`;
