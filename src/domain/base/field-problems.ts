/**
 * Words the problems of a request's fields. The daemon names a field as the request has it, and each
 * client replaces that name with what its user wrote: a flag, a form's input or another API's field.
 */
import { AppError, type ErrorCode, type FieldProblem } from "./errors.ts";

/** Converts a path to an RFC 6901 JSON pointer. */
export const toPointer = (path: readonly PropertyKey[]): string =>
  path.map((key) => `/${String(key).replaceAll("~", "~0").replaceAll("/", "~1")}`).join("");

export const parsePointer = (pointer: string): string[] =>
  pointer
    .split("/")
    .slice(1)
    .map((key) => key.replaceAll("~1", "/").replaceAll("~0", "~"));

export const isIndex = (key: string): boolean => /^\d+$/.test(key);

/** Writes a path as programmers do, such as `egress.rules[0].path` or `labels["a b"]`. */
export function fieldName(path: readonly string[]): string {
  const parts = path.map((key, at) => {
    if (isIndex(key)) return `[${key}]`;
    if (!/^[\w-]+$/.test(key)) return `[${JSON.stringify(key)}]`;
    return at === 0 ? key : `.${key}`;
  });
  return parts.join("") || "the request";
}

/** Zod's default messages, and their replacements. The first match applies. */
const REWORDINGS: readonly (readonly [RegExp, string])[] = [
  [/^invalid input: expected .*, received undefined$/i, "is required"],
  [/^(?:invalid input: )?expected (?:record|object), received.*/i, "must be an object"],
  [/^(?:invalid input: )?expected (?:array|tuple), received.*/i, "must be a list"],
  [/^(?:invalid input: )?expected int, received.*/i, "must be a whole number"],
  [/^(?:invalid input: )?expected boolean, received.*/i, "must be true or false"],
  [/^(?:invalid input: )?expected (\w+), received.*/i, "must be a $1"],
  [/^too small: .* to have >=1 .*/i, "must not be empty"],
  [/^too (?:big|small): .* to have exactly /i, "must have exactly "],
  [/^too big: .* to (have|be) <=/i, "must $1 at most "],
  [/^too small: .* to (have|be) >=/i, "must $1 at least "],
  [/^too big: .* to be </i, "must be less than "],
  [/^too small: .* to be >/i, "must be more than "],
  [/^invalid discriminator value\. expected /i, "must be one of "],
  [/^(?:invalid (?:option|input): )?expected (?=one of |["\d]|true|false)/i, "must be "],
  [/^invalid (?:string: must match pattern.*|input)$/i, "has the wrong form"],
  [/^invalid (?:string|number): /i, ""],
  [/^invalid ISO datetime$/i, "must be a time such as 2026-01-31T08:00:00Z"],
  [/^invalid (IPv[46] address)$/i, "must be an $1"],
  [/^invalid IPv4 range$/i, "must be a network such as 10.0.0.0/24"],
  [/^invalid (URL|UUID)$/i, "must be a $1"],
];

/**
 * Turns a default message of zod into one that continues a field's name. Other messages
 * stay as they are.
 */
export function toPlainDetail(message: string): string {
  const rewording = REWORDINGS.find(([pattern]) => pattern.test(message));
  if (rewording === undefined) return message;
  return message.replace(...rewording).replaceAll(/(["']) ?\| ?(["'])/g, "$1, $2");
}

/** The part of zod's issues that is read here, so that commands need not load zod. */
export interface SchemaIssue {
  readonly code: string;
  readonly path: readonly PropertyKey[];
  readonly message: string;
  /** The unknown keys of an object. */
  readonly keys?: readonly string[];
  /** Of an invalid key. */
  readonly issues?: readonly SchemaIssue[];
  /** Of each alternative of a union. */
  readonly errors?: readonly (readonly SchemaIssue[])[];
}

/** A union says only "Invalid input", so its alternatives have to explain the problem. */
function explainUnion({ path, errors = [] }: SchemaIssue): FieldProblem {
  const firsts = errors.flatMap((issues) => issues.slice(0, 1));
  const ofSameType = firsts.find(
    ({ code, path: inner }) =>
      inner.length > 0 || !["invalid_type", "invalid_value"].includes(code),
  );
  if (ofSameType !== undefined)
    return toFieldProblem({ ...ofSameType, path: [...path, ...ofSameType.path] });
  const details = [...new Set(firsts.map((issue) => toFieldProblem(issue).detail))];
  const detail = details.join(" or ").replaceAll(" or must be ", " or ");
  return { pointer: toPointer(path), detail: detail || "has the wrong form" };
}

export function toFieldProblem(issue: SchemaIssue): FieldProblem {
  if (issue.code === "unrecognized_keys") {
    const pointer = toPointer([...issue.path, ...(issue.keys ?? []).slice(0, 1)]);
    return { pointer, detail: "is not a known field" };
  }
  if (issue.code === "invalid_union" && issue.message === "Invalid input")
    return explainUnion(issue);
  const { message } = (issue.code === "invalid_key" ? issue.issues?.[0] : undefined) ?? issue;
  return { pointer: toPointer(issue.path), detail: toPlainDetail(message) };
}

/** Returns one sentence for each name, with all that is wrong with it. */
function toSentences(problems: readonly (readonly [name: string, detail: string])[]): string[] {
  const byName = new Map<string, Set<string>>();
  for (const [name, detail] of problems)
    byName.set(name, (byName.get(name) ?? new Set<string>()).add(detail));
  return [...byName].map(([name, details]) => `${name} ${[...details].join(", and ")}`);
}

export const formatProblems = (problems: readonly FieldProblem[]): string =>
  toSentences(
    problems.map(({ pointer, detail }) => [fieldName(parsePointer(pointer)), detail]),
  ).join("; ");

/** Creates an error for a single invalid field. `detail` continues the field's name. */
export function invalidField(
  pointer: string,
  detail: string,
  code: ErrorCode = "invalid_request",
): AppError {
  const errors = [{ pointer, detail }];
  return new AppError(code, formatProblems(errors), { meta: { errors } });
}

/** @throws AppError invalid_request naming every problem */
export function assertNoProblems(errors: readonly FieldProblem[]): void {
  if (errors.length > 0)
    throw new AppError("invalid_request", formatProblems(errors), { meta: { errors } });
}

/**
 * Reports whether a message only repeats problems of fields, as opposed to being a sentence of its
 * own.
 */
export const listsProblems = (message: string, problems: readonly FieldProblem[]): boolean =>
  problems.some((problem) => message.includes(formatProblems([problem])));

/** How a client's user knows the fields of the API. */
export interface FieldNames {
  readonly nameField: (path: readonly string[]) => string;
  /** Rewrites a detail, which may mention other fields. */
  readonly reword?: (detail: string, path: readonly string[]) => string;
}

/** Returns one sentence for each field. */
export const describeFields = (
  problems: readonly FieldProblem[],
  { nameField, reword = (detail) => detail }: FieldNames,
): string[] =>
  toSentences(
    problems.map(({ pointer, detail }) => {
      const path = parsePointer(pointer);
      return [nameField(path), reword(detail, path)];
    }),
  );

/**
 * Replaces the names of fields in an error's message, for a client whose requests have another form.
 * @param names new paths by the beginnings of the API's, both without the first slash
 */
export function renameFields(error: unknown, names: Readonly<Record<string, string>>): unknown {
  if (!(error instanceof AppError) || error.meta.errors === undefined) return error;
  const { code, message, meta } = error as AppError;
  const own = Object.keys(names).sort((a, b) => b.length - a.length);
  const rename = (text: string): string =>
    replaceMentions(text, (field) =>
      Object.hasOwn(names, field) ? names[field]?.replaceAll("/", ".") : undefined,
    );
  const errors = error.meta.errors.map(({ pointer, detail }) => {
    const found = own.find((name) => `${pointer}/`.startsWith(`/${name}/`));
    const start = found === undefined || names[found] === "" ? "" : `/${names[found]}`;
    return {
      pointer: found === undefined ? pointer : start + pointer.slice(found.length + 1),
      detail: rename(detail),
    };
  });
  const text = listsProblems(message, error.meta.errors) ? formatProblems(errors) : rename(message);
  return new AppError(code, text, { meta: { ...meta, errors } });
}

/** Replaces the fields that a text mentions. Only names with an underscore differ from prose. */
export const replaceMentions = (
  text: string,
  rename: (field: string) => string | undefined,
): string =>
  text.replaceAll(/"[^"]*"|(?<![\w./$-])[a-z]+(?:_[a-z]+)+(?![\w/-])/g, (word) =>
    word.startsWith('"') ? word : (rename(word) ?? word),
  );
