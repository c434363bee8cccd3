/** Divides lists into pages, and says where the visitor is. The address holds the position. Pure. */
import { type Page, hasText, sortByOrder } from "../../domain/index.ts";
import { readParameters, withParameters } from "./parameters.ts";
import { type SortColumns, type Sorting, readSorting } from "./sorting.ts";

export const PAGE_ROWS = 50;
/** Counting stops here, so that an open page costs little in a large catalog. */
export const MAX_COUNTED = 10_000;

export interface Paging {
  /** Such as `Showing 51–100 of 2,000`. Blank if the list has one page. */
  readonly summary: string;
  readonly links: readonly { readonly text: string; readonly href: string }[];
}

/** One page of a list that was read whole. */
export interface ListPage<T> extends Paging {
  readonly items: readonly T[];
  /** Address of the page with its query. */
  readonly path: string;
  /** What the visitor searches for. */
  readonly text: string;
  readonly sorting: Sorting;
}

const formatNumber = (value: number): string => value.toLocaleString("en-US");

function describeRest({ items, next_token, following = 0 }: Page<unknown>, isFirst: boolean) {
  const shown = `Showing ${items.length}`;
  if (next_token === undefined) return isFirst ? "" : `Showing the last ${items.length}`;
  if (following === 0) return `${shown}; more follow`;
  const atLeast = following >= MAX_COUNTED ? "at least " : "";
  return isFirst
    ? `${shown} of ${atLeast}${formatNumber(items.length + following)}`
    : `${shown}; ${atLeast}${formatNumber(following)} more follow`;
}

/** Describes a page that a service has returned. Its token leads only forwards. */
export function pagingByToken(page: Page<unknown>, path: string): Paging {
  const isFirst = !readParameters(path).has("next_token");
  const link = (text: string, token?: string) => [
    { text, href: withParameters(path, { next_token: token }) },
  ];
  return {
    summary: describeRest(page, isFirst),
    links: [
      ...(isFirst ? [] : link("First page")),
      ...(page.next_token === undefined ? [] : link("Next page", page.next_token)),
    ],
  };
}

interface ListOptions<T> {
  readonly columns?: SortColumns<T>;
  /** The value of `sort` that equals the order of the given items. */
  readonly own?: string;
  readonly rows?: number;
}

/**
 * Applies the parameters `text`, `sort` and `page` of the address to a whole list. A page beyond
 * the end, as after a deletion, is the last one.
 * @param searchedIn returns the fields of an item that the search reads
 */
export function takeListPage<T>(
  all: readonly T[],
  path: string,
  searchedIn: (item: T) => readonly (string | undefined)[],
  { columns = {}, own, rows = PAGE_ROWS }: ListOptions<T> = {},
): ListPage<T> {
  const query = readParameters(path);
  const text = (query.get("text") ?? "").trim().slice(0, 256);
  const found = text === "" ? all : all.filter((item) => hasText(text, ...searchedIn(item)));
  const last = Math.max(1, Math.ceil(found.length / rows));
  const page = Math.min(Math.max(1, Math.floor(Number(query.get("page"))) || 1), last);
  const start = (page - 1) * rows;
  const sorting = readSorting(path, columns, own);
  const sorted = sorting.order === undefined ? found : sortByOrder(found, sorting.order);
  const items = sorted.slice(start, start + rows);
  const link = (name: string, to: number) => ({
    text: `${name} page`,
    href: withParameters(path, { page: String(to) }),
  });
  const range = `${formatNumber(start + 1)}–${formatNumber(start + items.length)}`;
  return {
    items,
    path,
    text,
    sorting,
    summary: last === 1 ? "" : `Showing ${range} of ${formatNumber(found.length)}`,
    links: [
      ...(page > 1 ? [link("First", 1), link("Previous", page - 1)] : []),
      ...(page < last ? [link("Next", page + 1), link("Last", last)] : []),
    ],
  };
}
