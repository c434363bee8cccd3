/** What all long lists share: the search, the order, the count, and the links to other pages. */
import { html, join, nothing, type Html } from "../frame/html.ts";
import type { ListPage, Paging } from "../models/paging.ts";
import { emptyState } from "../frame/bits.ts";
import { selectOptions } from "./inputs.ts";
import { type Sorting, withSorting } from "../models/sorting.ts";

/** The field `text` has the id that the key / focuses. */
export function searchField(name: string, label: string, value = ""): Html {
  const id = name === "text" ? "filter" : `filter-${name}`;
  return html`<label for="${id}" class="vh">${label}</label
    ><input
      type="search"
      id="${id}"
      name="${name}"
      value="${value}"
      placeholder="${label}"
      autocomplete="off"
      autocapitalize="off"
      spellcheck="false"
    />`;
}

/** Keeps the order when the filter changes. A phone has no headings, so the field shows there. */
export const sortField = ({ choices, chosen }: Sorting): Html =>
  choices.length < 2
    ? nothing
    : html`<select name="sort" aria-label="Order">
        ${selectOptions(choices, chosen)}
      </select>`;

/** On a phone, a form takes one line until the visitor opens it, so that the rows come first. */
export const folded = (form: Html, isFiltered: boolean, title = "Filter and sort"): Html =>
  html`<details class="fold">
    <summary>${title}${isFiltered ? html` <b>(filtered)</b>` : nothing}</summary>
    ${form}
  </details>`;

interface Filter {
  /** Address of the list without a query. */
  readonly action: string;
  readonly fields: Html;
  readonly isFiltered: boolean;
  readonly sorting: Sorting;
}

/** Filter form. With script, it filters while the visitor types. */
export const filterForm = ({ action, fields, isFiltered, sorting }: Filter): Html =>
  folded(
    html`<form
      class="filter"
      id="filters"
      role="search"
      method="get"
      action="${action}"
      hx-get="${action}"
      hx-trigger="input delay:250ms, submit"
      hx-push-url="true"
      hx-target="#main"
      hx-select="#main"
      hx-swap="outerMorph"
      hx-sync="this:replace"
    >
      ${fields}${sortField(sorting)}<button type="submit" class="btn">Filter</button>${
        isFiltered ? html`<a href="${withSorting(action, sorting)}">Clear</a>` : nothing
      }
    </form>`,
    isFiltered,
  );

export const noMatch = (action: string, sorting: Sorting): Html =>
  emptyState(
    "Nothing matches",
    "No entry matches the whole filter.",
    html`<p><a href="${withSorting(action, sorting)}">Clear the filter</a></p>`,
  );

/** Puts the count above the rows, and the links to other pages below them. */
export const paged = ({ summary, links }: Paging, rows: Html): Html =>
  html`${summary === "" ? nothing : html`<p class="count">${summary}</p>`}${rows}${
    links.length === 0
      ? nothing
      : html`<p class="pager acts">
          ${join(links.map(({ text, href }) => html`<a class="btn small" href="${href}">${text}</a>`))}
        </p>`
  }`;

interface SearchableList {
  readonly id: string;
  /** Names what the search reads. */
  readonly label: string;
  /** Shown if the list has no items at all. */
  readonly empty: Html;
  readonly rows: Html;
}

/** A page of a list, below its search. */
export function searchableList(
  list: ListPage<unknown>,
  { id, label, empty, rows }: SearchableList,
): Html {
  const [action = ""] = list.path.split("?");
  const { text, sorting } = list;
  const isSearch = text !== "";
  const content =
    list.items.length > 0 ? paged(list, rows) : isSearch ? noMatch(action, sorting) : empty;
  const fields = searchField("text", label, text);
  const search = filterForm({ action, fields, isFiltered: isSearch, sorting });
  return join([
    list.items.length > 0 || isSearch ? search : nothing,
    html`<div id="${id}">${content}</div>`,
  ]);
}

/** Ends a part that shows only its first items. @param href leads to all of them */
export function andMore(all: number, shown: number, href?: string): Html {
  if (all <= shown) return nothing;
  const text = `and ${(all - shown).toLocaleString("en-US")} more`;
  return html`<p class="sub more">
    ${href === undefined ? text : html`<a href="${href}">${text}</a>`}
  </p>`;
}
