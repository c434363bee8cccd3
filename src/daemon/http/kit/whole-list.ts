/**
 * Responds with a whole list, for clients that know no pages. It is read and sent page by page, so
 * that other requests get their turn and a large response is never in memory at once.
 */
import { setImmediate as nextTurn } from "node:timers/promises";
import {
  LIMITS,
  slices,
  type Page,
  type PageRequest,
  type Services,
} from "../../../domain/index.ts";
import { json } from "./response.ts";

const VIEWS_PER_TURN = 25;

/** Reads each page on demand. */
export function* readPages<T>(
  read: (request: PageRequest) => Page<T>,
): Generator<readonly T[], void> {
  let page = read({});
  yield page.items;
  while (page.next_token !== undefined) {
    page = read({ next_token: page.next_token });
    yield page.items;
  }
}

/** Reads a page that may be long as several short ones. */
export async function readPageInChunks<T>(
  read: (request: PageRequest) => Page<T>,
  request: PageRequest,
): Promise<Page<T>> {
  const { limit = LIMITS.pageDefault } = request;
  if (limit <= LIMITS.pageDefault) return read(request);
  const items: T[] = [];
  for (let from = request; ; await nextTurn()) {
    const page = read({ ...from, limit: Math.min(LIMITS.pageDefault, limit - items.length) });
    items.push(...page.items);
    if (page.next_token === undefined || items.length >= limit) return { ...page, items };
    from = { next_token: page.next_token };
  }
}

/** Collects the views of all items. */
export async function collect<T, V>(
  pages: Iterable<readonly T[]>,
  view: (item: T) => V,
): Promise<V[]> {
  const all: V[] = [];
  for (const page of pages) {
    all.push(...page.map(view));
    await nextTurn();
  }
  return all;
}

/** @param around returns the body, in which the list must be the last value */
export function wholeList<T>(
  pages: Iterator<readonly T[], void>,
  view: (item: T) => unknown,
  around: (list: readonly unknown[]) => unknown = (list) => list,
): Response {
  const first = (pages.next().value ?? []).map(view);
  let page = pages.next();
  if (page.done === true) return json(around(first));
  const text = JSON.stringify(around(first));
  const end = text.lastIndexOf("]");
  let comma = first.length === 0 ? "" : ",";
  async function* pieces(): AsyncIterable<Uint8Array> {
    yield Buffer.from(text.slice(0, end));
    for (; page.done !== true; page = pages.next()) {
      await nextTurn();
      for (const some of slices(page.value, VIEWS_PER_TURN)) {
        yield Buffer.from(comma + JSON.stringify(some.map(view)).slice(1, -1));
        comma = ",";
        await nextTurn();
      }
    }
    yield Buffer.from(text.slice(end));
  }
  return new Response(ReadableStream.from(pieces()), { headers: json(null).headers });
}

/** Reads the rows of the compat matrix. */
export const matrixPages = (services: Pick<Services, "compat">) =>
  readPages((request) => {
    const { templates, next_token } = services.compat.matrix(request);
    return { items: templates, ...(next_token === undefined ? {} : { next_token }) };
  });
