/**
 * Pages of lists. The token of a page names its last item by a key that never changes, so that the
 * next one continues there whatever has happened to the items meanwhile.
 */
import {
  walkIndex,
  type IndexRow,
  AppError,
  LIMITS,
  takeOrderedPage,
  type ListOrder,
  type Page,
  type PageRequest,
} from "../../../domain/index.ts";

/** An item with its key, in the order of the list. */
export interface Row<T> {
  readonly key: string;
  readonly item: T;
}

/** Marks the tokens of lists that are sorted by age. Other tokens name no position in that order. */
export const BY_AGE = "created ";

/** Neither the time nor the id changes, so a reader who goes from page to page misses nothing. */
export const toAgeKey = (createdAt: string, id: string): string => `${createdAt}/${id}`;

/** Yields the rows behind `key`. @param findBefore of an index whose positions are from `toAgeKey` */
export const listNewestFirst = <T>(
  findBefore: (position: string | undefined) => IndexRow<T> | undefined,
  key: string | undefined,
): IteratorObject<Row<T>> =>
  walkIndex(findBefore, key).map(({ position, value }) => ({ key: position, item: value }));

const encodeToken = (key: string, mark: string): string =>
  Buffer.from(`${mark}${key}`, "utf8").toString("base64url");

/** @throws AppError invalid_request for a token of another list or order */
export function keyOfToken(token: string | undefined, mark = ""): string | undefined {
  if (token === undefined) return undefined;
  const text = Buffer.from(token, "base64url").toString("utf8");
  if (encodeToken(text, "") === token && text.startsWith(mark)) return text.slice(mark.length);
  const detail = "is not a token of this list";
  throw new AppError("invalid_request", "invalid next_token: read the list from its start again", {
    meta: { errors: [{ pointer: "/next_token", detail }] },
  });
}

export const pageSize = (
  limit: number | undefined,
  { standard = LIMITS.pageDefault, max = LIMITS.pageMax }: { standard?: number; max?: number } = {},
): number => Math.min(Math.max(limit ?? standard, 1), max);

/**
 * Takes one page from the rows. Reads only as many as it needs.
 * @param countUpTo see `CountRequest`
 */
export function takePage<T>(
  rows: Iterable<Row<T>>,
  size: number,
  mark = "",
  countUpTo = 0,
): Page<T> {
  const items: T[] = [];
  let [last, following] = ["", 0];
  for (const { key, item } of rows) {
    if (items.length < size) {
      items.push(item);
      last = key;
    } else if (++following >= countUpTo) break;
  }
  if (following === 0) return { items };
  const next_token = encodeToken(last, mark);
  return countUpTo === 0 ? { items, next_token } : { items, next_token, following };
}

/**
 * Takes one page in another order than the rows have. Reads all rows.
 * @param toSortable must be cheap, because it is called for each row
 * @throws AppError invalid_request for a token of another order
 */
export function takeSortedPage<T extends { readonly created_at: string }, Sortable>(
  rows: Iterable<Row<T>>,
  size: number,
  { order, next_token }: { order: ListOrder<Sortable>; next_token: string | undefined },
  toSortable: (item: T) => Sortable,
): Page<T> {
  const page = takeOrderedPage(rows, {
    order: { ...order, getValue: ({ item }) => order.getValue(toSortable(item)) },
    size,
    next_token,
    getKey: ({ key, item }) => `${item.created_at} ${key}`,
  });
  return { ...page, items: page.items.map(({ item }) => item) };
}

/** Reports whether the caller requests a page. Short lists are otherwise returned whole. */
export const wantsPage = ({ limit, next_token }: PageRequest): boolean =>
  limit !== undefined || next_token !== undefined;

/**
 * Gives a page of a short list, or all of it to callers who request no page: their clients read
 * only one response.
 * @param sortKey a key that never changes
 * @param order `up` if the list begins with the lowest key
 */
export function pageOfAll<T>(
  items: readonly T[],
  page: PageRequest,
  sortKey: (item: T) => string,
  order: "up" | "down" = "up",
): Page<T> {
  if (!wantsPage(page)) return { items };
  const after = keyOfToken(page.next_token);
  const sign = order === "up" ? 1 : -1;
  const rows = items
    .map((item) => ({ key: sortKey(item), item }))
    .filter(({ key }) => after === undefined || (order === "up" ? key > after : key < after))
    .sort((a, b) => (a.key < b.key ? -sign : sign));
  return takePage(rows, pageSize(page.limit));
}

export function* matching<T>(
  rows: Iterable<Row<T>>,
  isWanted: (item: T) => boolean,
): Iterable<Row<T>> {
  for (const row of rows) if (isWanted(row.item)) yield row;
}
