/** Orders lists by a value of their items, and takes pages in such an order. */
import { invalidField } from "./field-problems.ts";

/** Items without a value come last in both directions. */
export type SortValue = string | number | undefined;

export interface ListOrder<T> {
  /** Differs for each value and direction. A page's token is valid only for its own order. */
  readonly name: string;
  readonly descending: boolean;
  readonly getValue: (item: T) => SortValue;
}

export interface OrderedPageRequest<T> {
  readonly order: ListOrder<T>;
  readonly size: number;
  readonly next_token?: string | undefined;
  /** Returns a unique text that never changes. Among equal values, the highest key comes first. */
  readonly getKey: (item: T) => string;
}

interface Position {
  readonly value: SortValue;
  readonly key: string;
}

/** Created at its first use, because it loads tables that most processes never need. */
let collator: Intl.Collator | undefined;

/** Compares texts as people do, so that `web-2` comes before `Web-10`. */
function compareValues(a: SortValue, b: SortValue, descending: boolean): number {
  if (a === b) return 0;
  if (a === undefined || b === undefined) return a === undefined ? 1 : -1;
  const difference =
    typeof a === "number" && typeof b === "number"
      ? a - b
      : (collator ??= new Intl.Collator("en", { numeric: true })).compare(String(a), String(b));
  return descending ? -difference : difference;
}

/** Items with equal values keep their order. */
export const sortByOrder = <T>(items: readonly T[], { getValue, descending }: ListOrder<T>): T[] =>
  items
    .map((item) => ({ item, value: getValue(item) }))
    .sort((a, b) => compareValues(a.value, b.value, descending))
    .map(({ item }) => item);

/** @throws AppError invalid_request */
function parseToken(token: string, orderName: string): Position {
  let fields: unknown;
  try {
    fields = JSON.parse(token);
  } catch {
    // Refused below.
  }
  const [name, value, key] = Array.isArray(fields) ? (fields as unknown[]) : [];
  const isValue = value === null || typeof value === "string" || typeof value === "number";
  if (name === orderName && isValue && typeof key === "string")
    return { value: value ?? undefined, key };
  throw invalidField("/next_token", "must come from an earlier page of the list in this order");
}

/**
 * Takes a page in one pass, without sorting all items. The token holds the position of the page's
 * last item, so the next page continues there even if that item has changed or is gone.
 * @throws AppError invalid_request for a token of another order
 */
export function takeOrderedPage<T>(
  items: Iterable<T>,
  { order, size, next_token, getKey }: OrderedPageRequest<T>,
): { items: T[]; next_token?: string; following?: number } {
  const compare = (a: Position, b: Position): number =>
    compareValues(a.value, b.value, order.descending) ||
    (a.key === b.key ? 0 : a.key > b.key ? -1 : 1);
  const after = next_token === undefined ? undefined : parseToken(next_token, order.name);
  let first: (Position & { readonly item: T })[] = [];
  /** No item behind this position can be on the page. */
  let bound: Position | undefined;
  let count = 0;
  for (const item of items) {
    const row = { value: order.getValue(item), key: getKey(item), item };
    if (after !== undefined && compare(row, after) <= 0) continue;
    count++;
    if (bound !== undefined && compare(row, bound) > 0) continue;
    if (first.push(row) < 4 * size) continue;
    first = first.sort(compare).slice(0, size);
    bound = first.at(-1);
  }
  first = first.sort(compare).slice(0, size);
  const page = { items: first.map(({ item }) => item) };
  const last = first.at(-1);
  if (last === undefined || count <= size) return page;
  const token = JSON.stringify([order.name, last.value ?? null, last.key]);
  return { ...page, next_token: token, following: count - size };
}
