/** `--format`: the part of Go's templates that is usual with docker. */
import { AppError } from "../../domain/core.ts";
import { table } from "../kit/table.ts";
import { plain, type Output, toLines } from "../../client/api/plain-text.ts";

/** Values by the capitalised names that docker's users know. */
export type NamedFields<T> = Readonly<Record<string, (item: T) => unknown>>;

const ACTION = /\{\{(.*?)\}\}/gs;
const EXPRESSION = /^\s*(?:(json)\s+)?\.([\w.-]*)\s*$/;

const invalid = (text: string, hint: string): AppError =>
  new AppError("invalid_request", `--format: ${text}`, { meta: { hint } });

const readPath = (value: unknown, keys: readonly string[]): unknown =>
  keys.reduce(
    (from, key) =>
      typeof from === "object" && from !== null && Object.hasOwn(from, key)
        ? (from as Record<string, unknown>)[key]
        : undefined,
    value,
  );

/** @throws AppError invalid_request */
function compileAction<T>(source: string, named: NamedFields<T>): (item: T) => string {
  const [, asJson, path] = EXPRESSION.exec(source) ?? [];
  if (path === undefined) {
    throw invalid(`{{${source}}} is not supported`, "write {{.FIELD}} or {{json .FIELD}}");
  }
  const keys = path === "" ? [] : path.split(".");
  // Only labels have keys that are not known beforehand, and these may contain dots.
  const [, name = path, label] = /^((?:Config\.)?Labels)\.(.+)$/.exec(path) ?? [];
  const read = Object.hasOwn(named, name) ? named[name] : undefined;
  if (read === undefined && /^[A-Z]/.test(name)) {
    const known = Object.keys(named).map((key) => `.${key}`);
    throw invalid(`there is no field .${name}`, `use ${known.join(", ")}, or a field of the JSON`);
  }
  const rest = label === undefined ? [] : [label];

  return (item) => {
    const value = read === undefined ? readPath(item, keys) : readPath(read(item), rest);
    if (asJson !== undefined) return JSON.stringify(value ?? null);
    // Only the line breaks of the template begin a line.
    if (typeof value === "string") return plain(value);
    return value === undefined || value === null ? "" : JSON.stringify(value);
  };
}

/** @throws AppError invalid_request */
function compileTemplate<T>(template: string, named: NamedFields<T>): (item: T) => string {
  // Actions are at the odd positions.
  const parts = template.split(ACTION).map((part, at) => {
    if (at % 2 === 1) return compileAction(part, named);
    if (part.includes("{{")) throw invalid("a {{ is not closed", "write {{.FIELD}}");
    return () => part;
  });
  return (item) => parts.map((part) => part(item)).join("");
}

/**
 * Formats each item as one line.
 * @param format `json`, a template, or `table` and a template whose columns are separated by tabs
 * @throws AppError invalid_request, also without items
 */
export function formatItems<T>(format: string, items: readonly T[], named: NamedFields<T>): Output {
  const text = (format === "json" ? "{{json .}}" : format).replaceAll("\\t", "\t");
  if (!text.includes("{{")) {
    throw invalid(`${format} is unknown`, "give json, or a template such as '{{.ID}}'");
  }
  if (!text.startsWith("table ")) {
    const line = compileTemplate(text.replaceAll("\\n", "\n"), named);
    return items.map((item) => toLines(`${line(item)}\n`));
  }
  const columns = text.slice("table ".length).split("\t");
  const cells = columns.map((column) => compileTemplate(column, named));
  const head = columns.map((column) =>
    column.replaceAll(ACTION, (_all, source: string) => source.replace(/^.*\./s, "").trim()),
  );
  return table(
    head.map((name) => name.toUpperCase()),
    items.map((item) => cells.map((cell) => cell(item))),
  );
}
