/** Finds the pages and forms that a visitor is offered, by following links. */
import type { Page } from "playwright-core";

export interface Visit {
  readonly address: string;
  /** The page with the link. */
  readonly from: string;
  readonly status: number;
  /** The text of an error page. */
  readonly problem?: string;
  /** The reason that a form shows instead of its button, unless the form also offers a way out. */
  readonly obstacle?: string;
  readonly isLive: boolean;
  readonly tone?: string;
  readonly isForm: boolean;
  /** The form for ticked rows says why a row will stay as it is. */
  readonly isRowRefused: boolean;
  readonly links: readonly string[];
}

/** Reads a page without running its script, which is many times faster than loading the page. */
const READ = `async (address) => {
  const response = await fetch(address, { headers: { accept: "text/html" } });
  const isHtml = response.headers.get("content-type")?.startsWith("text/html") === true;
  if (!isHtml) await response.body?.cancel();
  const page = new DOMParser().parseFromString(isHtml ? await response.text() : "", "text/html");
  const all = (selector) => [...page.querySelectorAll(selector)];
  const text = (selector) => page.querySelector(selector)?.textContent.replace(/\\s+/g, " ").trim();
  const ticked = all("#selection [formaction]").flatMap((button) =>
    all(".select").map(({ value }) => button.getAttribute("formaction") + "?" + new URLSearchParams({ id: value })),
  );
  const hasWayOut = all("#confirm > .acts a:not([data-close])").length > 0;
  return {
    status: response.status,
    problem: text("#confirm.problem .lead"),
    obstacle: hasWayOut ? undefined : text("#confirm > .err"),
    isLive: all("#main[data-live]").length > 0,
    tone: page.querySelector("#main")?.dataset.tone,
    isForm: all("#action").length > 0,
    isRowRefused: all("#action li .err").length > 0,
    links: [...all('a[href^="/ui/"]').map((a) => a.getAttribute("href").split("#")[0]), ...ticked],
  };
}`;

export const toPath = (address: string): string => address.replace(/\?.*/s, "");

/** Ids have digits, and so have the names that the tests choose, apart from those of the site. */
const KEY = /\d|%2F|^(a|b|c|web|acme)$/;

/** The address without what tells objects apart. */
export const toShape = (address: string): string =>
  toPath(address)
    .split("/")
    .map((part) => (KEY.test(part) ? ":id" : part))
    .join("/");

/** Filters, orders and folders combine without end, so a path gets each set of parameters once. */
function toVariant(address: string): string {
  const query = new URL(address, "http://localhost").searchParams;
  const names = [...new Set(query.keys())].sort().join();
  return `${toPath(address)}?${query.get("id") ?? names}`;
}

/**
 * Yields the pages at `starts`, and those to which they lead.
 * @param page any open page of the visitor
 */
export async function* crawl(
  page: Page,
  starts: readonly string[],
  shouldFollow: (address: string, from: string) => boolean = () => true,
): AsyncGenerator<Visit> {
  const found = new Map(starts.map((address) => [toVariant(address), { address, from: "" }]));
  for (const { address, from } of found.values()) {
    const read = await page.evaluate<Visit>(`(${READ})(${JSON.stringify(address)})`);
    yield { ...read, address, from };
    for (const link of read.links) {
      if (!found.has(toVariant(link)) && shouldFollow(link, address))
        found.set(toVariant(link), { address: link, from: address });
    }
  }
}
