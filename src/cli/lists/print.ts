/** Filters and prints lists. */
import { AppError, durationText } from "../../domain/core.ts";
import type { CliIo } from "../../client/api/io.ts";
import { splitPair } from "../kit/pair-files.ts";
import { json, table } from "../kit/table.ts";
import { formatItems, type NamedFields } from "./format.ts";
import { wantsScriptTable, type ListFlags } from "./list-flags.ts";
import type { Output } from "../../client/api/plain-text.ts";

type Filter<T> = (item: T, value: string) => boolean;

/** How one kind of object is listed. */
export interface ListView<T> {
  readonly id: (item: T) => string;
  readonly createdAt: (item: T) => string;
  /** For `--format`. `ID`, `CreatedAt` and `Age` are added. */
  readonly fields: NamedFields<T>;
  /** The fields that the table shows, in its order. */
  readonly columns: readonly string[];
  /** The columns that are left out if no row has a value. */
  readonly optional?: readonly string[];
  readonly filters: Readonly<Record<string, Filter<T>>>;
}

const AGE_UNITS_S = [86_400, 3_600, 60];

/** Gives only the largest unit: `5m`, `3d`. The node's clock may be ahead of this one. */
export function ageText(createdAt: string, nowMs: number): string {
  const seconds = Math.max(0, Math.floor((nowMs - Date.parse(createdAt)) / 1_000));
  if (Number.isNaN(seconds)) return "";
  const unit = AGE_UNITS_S.find((size) => seconds >= size) ?? 1;
  return durationText(seconds - (seconds % unit));
}

/** Keeps 12 digits of a generated id, which commands accept for the whole. */
export const shortId = (id: string): string =>
  id.replace(/^((?:sb|tpl|snap|rfs)-[0-9a-f]{12})[0-9a-f]{12}$/, "$1");

/**
 * As in docker, an item must match one value of each key, and every label.
 * @throws AppError invalid_request
 */
export function filterItems<T>(
  { filters }: Pick<ListView<T>, "filters">,
  items: readonly T[],
  typed: readonly string[] = [],
): readonly T[] {
  const groups = new Map<string, ((item: T) => boolean)[]>();
  for (const text of typed) {
    const [key, value] = text.includes("=") ? splitPair(text) : ["", ""];
    const matches = Object.hasOwn(filters, key) ? filters[key] : undefined;
    if (matches === undefined) {
      const hint = `write KEY=VALUE with one of these keys: ${Object.keys(filters).join(", ")}`;
      throw new AppError("invalid_request", `--filter ${text} is unknown`, { meta: { hint } });
    }
    // `rm $(ps -q --filter name=$UNSET)` must not select everything.
    if (value === "") throw new AppError("invalid_request", `--filter ${text} has no value`);
    const group = key === "label" ? text : key;
    groups.set(group, [...(groups.get(group) ?? []), (item) => matches(item, value)]);
  }
  const all = [...groups.values()];
  return items.filter((item) => all.every((tests) => tests.some((test) => test(item))));
}

export const namedFields = <T>(io: CliIo, view: ListView<T>): NamedFields<T> => ({
  ID: view.id,
  Id: view.id,
  ...view.fields,
  CreatedAt: view.createdAt,
  Age: (item) => ageText(view.createdAt(item), io.clock.now()),
});

function formatTable<T>(io: CliIo, view: ListView<T>, items: readonly T[], isShort: boolean) {
  const fields = namedFields(io, view);
  const cell = (item: T, column: string): string => {
    const value = fields[column]?.(item);
    const text = typeof value === "string" ? value : "";
    return isShort ? shortId(text) : text;
  };
  const columns = view.columns.filter(
    (column) => !view.optional?.includes(column) || items.some((item) => cell(item, column) !== ""),
  );
  return table(
    columns.map((column) => column.replaceAll(/(?<=[a-z])(?=[A-Z])/g, "_").toUpperCase()),
    items.map((item) => columns.map((column) => cell(item, column))),
  );
}

/**
 * @param scriptTable the table for scripts, if the command has one
 * @throws AppError invalid_request
 */
export function printList<T>(
  io: CliIo,
  view: ListView<T>,
  page: { readonly items: readonly T[]; readonly next_token?: string | undefined },
  flags: ListFlags,
  scriptTable?: (items: readonly T[]) => Output,
): void {
  const items = filterItems(view, page.items, flags.filter);
  const { format = "table" } = flags;
  if (flags.json === true) return io.out(json({ ...page, items }));
  if (scriptTable !== undefined && wantsScriptTable(io, flags)) return io.out(scriptTable(items));
  if (flags.quiet === true) io.out(items.map((item) => `${view.id(item)}\n`));
  else if (format !== "table") io.out(formatItems(format, items, namedFields(io, view)));
  else io.out(formatTable(io, view, items, io.isOutputTty === true && flags.trunc !== false));
  if (page.next_token !== undefined) io.err(`more: --next-token ${page.next_token}\n`);
}
