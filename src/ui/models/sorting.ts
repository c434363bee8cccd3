/**
 * The order of a list, which the address holds: `sort=started` ascends, and `sort=-started`
 * descends. Pure.
 */
import type { ListOrder, SortValue } from "../../domain/index.ts";
import { parseTime } from "../frame/format.ts";
import type { Status, Tone } from "../frame/status.ts";
import { readParameters, withParameters } from "./parameters.ts";

interface SortColumn<T> {
  readonly getValue: (item: T) => SortValue;
  /** The direction after the first click. */
  readonly descendsFirst: boolean;
  /** Describes the ascending and the descending order. */
  readonly directions: readonly [string, string];
}

/** The columns by which a list can be sorted, by their headings. */
export type SortColumns<T> = Readonly<Record<string, SortColumn<T>>>;

export const byText = <T>(getText: (item: T) => string | undefined): SortColumn<T> => ({
  getValue: (item) => getText(item) || undefined,
  descendsFirst: false,
  directions: ["A to Z", "Z to A"],
});

export const byNumber = <T>(getValue: (item: T) => number | undefined): SortColumn<T> => ({
  getValue,
  descendsFirst: true,
  directions: ["lowest first", "highest first"],
});

export const byTime = <T>(getTime: (item: T) => string | undefined): SortColumn<T> => ({
  getValue: (item) => parseTime(getTime(item)),
  descendsFirst: true,
  directions: ["earliest first", "latest first"],
});

const WORST_FIRST: readonly Tone[] = ["bad", "warn", "busy", "ok", "idle"];

export const byStatus = <T>(getStatus: (item: T) => Status): SortColumn<T> => ({
  getValue(item) {
    const { tone, word } = getStatus(item);
    return `${WORST_FIRST.indexOf(tone)} ${word}`;
  },
  descendsFirst: false,
  directions: ["failures first", "failures last"],
});

export interface SortLink {
  /** Address of the list's first page, in the order that a click on the heading chooses. */
  readonly href: string;
  /** Undefined unless the list is sorted by this column. */
  readonly direction: "ascending" | "descending" | undefined;
}

/** What a page shows of a list's order. */
export interface Sorting {
  /** The value of `sort`. Blank for the list's own order. */
  readonly chosen: string;
  /** By heading. */
  readonly links: ReadonlyMap<string, SortLink>;
  /** Each value of `sort` with its description. */
  readonly choices: readonly (readonly [string, string])[];
}

export interface SortRequest<T> extends Sorting {
  /** Undefined for the list's own order, which needs no pass over all items. */
  readonly order: ListOrder<T> | undefined;
}

const toParameter = (heading: string, descending: boolean): string =>
  `${descending ? "-" : ""}${heading.toLowerCase().match(/\w+/g)?.join("-") ?? ""}`;

/**
 * Reads the order from the address. An unknown value of `sort` gives the list's own order.
 * @param own the value of `sort` that equals the list's own order, if there is one
 */
export function readSorting<T>(path: string, columns: SortColumns<T>, own = ""): SortRequest<T> {
  const orders = Object.entries(columns).flatMap(([heading, column]) =>
    [column.descendsFirst, !column.descendsFirst].map((descending) => ({
      heading,
      name: toParameter(heading, descending),
      descending,
      getValue: column.getValue,
      text: `${heading}: ${column.directions[descending ? 1 : 0]}`,
    })),
  );
  const find = (wanted: string | null) => orders.find(({ name }) => name === wanted);
  const current = find(readParameters(path).get("sort")) ?? find(own);
  const order = current?.name === own ? undefined : current;
  const links = Object.entries(columns).map(([heading, { descendsFirst }]): [string, SortLink] => {
    const descending = current?.heading === heading ? current.descending : undefined;
    const sort = toParameter(heading, descending === undefined ? descendsFirst : !descending);
    const href = withParameters(path, { sort, page: undefined, next_token: undefined });
    if (descending === undefined) return [heading, { href, direction: undefined }];
    return [heading, { href, direction: descending ? "descending" : "ascending" }];
  });
  return {
    order,
    chosen: order?.name ?? "",
    links: new Map(links),
    choices: [
      ["", find(own)?.text ?? "Default order"],
      ...orders.filter(({ name }) => name !== own).map(({ name, text }) => [name, text] as const),
    ],
  };
}

/** Adds the chosen order to an address of the same list. */
export const withSorting = (path: string, { chosen }: Sorting): string =>
  withParameters(path, { sort: chosen || undefined });
