/** Describes the inputs of a form, reads them as fields of the API's request, and assigns the API's errors to them. */
import {
  AppError,
  QUANTITIES,
  errorText,
  parseHttpRule,
  parseSecretRule,
  parseSecretUse,
  formatProblems,
  replaceMentions,
  parseVolumeModes,
  splitVolumeText,
} from "../../domain/index.ts";
import type { FieldProblem, HttpRule } from "../../domain/index.ts";
import { splitCommand } from "./command-words.ts";

/** Texts by the names of their inputs. */
export type InputValues = Readonly<Partial<Record<string, string>>>;
/** Errors by the names of their inputs; `form` has an error of the whole form. */
export type InputProblems = Readonly<Partial<Record<string, string>>>;

export interface Format {
  /** Undefined if the text is not in this format. */
  readonly read: (text: string) => unknown;
  /** Why a text was refused. */
  readonly expected: string | ((text: string) => string);
}

export interface Input {
  /** Also its place in the request; a dot leads into an object. */
  readonly name: string;
  readonly label: string;
  readonly hint: string;
  /** `choices` has a checkbox for each option, and its text has the ticked values as lines. */
  readonly kind?:
    "text" | "password" | "number" | "lines" | "select" | "checkbox" | "choices" | "hidden";
  /** The text keeps its spaces, and never returns to the browser. Default: for a password. */
  readonly isSecret?: boolean;
  readonly required?: boolean;
  /** Values with their texts: the choices of a `select`, or suggestions for a text. */
  readonly options?: readonly (readonly [value: string, text: string])[];
  /** Default: the text itself, its lines, or true for a checkbox. */
  readonly format?: Format;
  /** What an empty input means. Default: the request lacks the field. */
  readonly blank?: unknown;
}

export const splitLines = (text: string): string[] =>
  text
    .split(/\r?\n/)
    .map((line) => line.trim())
    .filter((line) => line !== "");

const readEach = <T>(text: string, read: (line: string) => T | undefined): T[] | undefined => {
  const all = splitLines(text).map(read);
  return all.every((input) => input !== undefined) ? all : undefined;
};

/** Makes a format of a parser that throws the reason for refusing a text. */
function parsedBy(parse: (text: string) => unknown): Format {
  const attempt = (text: string): { value?: unknown; problem?: string } => {
    try {
      return { value: parse(text) };
    } catch (error) {
      return { problem: errorText(error) };
    }
  };
  return { read: (text) => attempt(text).value, expected: (text) => attempt(text).problem ?? "" };
}

const rulesFormat = (parseRule: typeof parseHttpRule): Format =>
  parsedBy((text) => {
    const rules: HttpRule[] = [];
    for (const line of splitLines(text)) {
      try {
        rules.push(parseRule(line, rules));
      } catch (error) {
        throw new AppError("invalid_request", `rule ${rules.length + 1} ${errorText(error)}`);
      }
    }
    return rules;
  });

export const FORMATS = {
  ...QUANTITIES,
  count: {
    read: (text) => (/^\d{1,15}$/.test(text) ? Number(text) : undefined),
    expected: "must be a whole number",
  },
  pairs: {
    read(text) {
      const pairs = readEach(text, (line) => /^([^=]+)=(.*)$/.exec(line) ?? undefined);
      return pairs && Object.fromEntries(pairs.map(([, key = "", value]) => [key.trim(), value]));
    },
    expected: "must be NAME=value on each line",
  },
  /** As the API takes a sandbox's memory. */
  memory: {
    read(text) {
      const mib = QUANTITIES.mebibytes.read(text);
      return mib === undefined ? undefined : `${mib}Mi`;
    },
    expected: QUANTITIES.mebibytes.expected,
  },
  mounts: parsedBy((text) =>
    splitLines(text).map((line) => {
      const parts = splitVolumeText(line);
      if (parts === undefined)
        throw new AppError(
          "invalid_request",
          "must be NAME:/folder[:ro,share,nocopy] on each line",
        );
      return { name: parts.source, path: parts.path, ...parseVolumeModes(parts.modes) };
    }),
  ),
  secrets: { read: (text) => readEach(text, parseSecretUse), expected: "" },
  httpRules: rulesFormat(parseHttpRule),
  secretRules: rulesFormat(parseSecretRule),
  network: { read: (text) => [{ name: text }], expected: "" },
  command: parsedBy(splitCommand),
  /** For a checkbox that turns something off. */
  off: { read: () => false, expected: "" },
} as const satisfies Record<string, Format>;

export const copiesInput = (hint: string): Input => ({
  name: "copies",
  label: "Copies",
  hint,
  kind: "number",
  format: FORMATS.count,
});

export const isSecretInput = ({ kind, isSecret }: Input): boolean =>
  isSecret ?? kind === "password";

function textIn(values: InputValues, input: Input): string {
  // Browsers send each line break as CRLF.
  const text = (values[input.name] ?? "").replaceAll("\r\n", "\n");
  return isSecretInput(input) ? text.replace(/\n$/, "") : text.trim();
}

function readInput(input: Input, text: string): unknown {
  const { kind, format } = input;
  if (format !== undefined) return format.read(text);
  if (kind === "checkbox") return true;
  return (kind === "lines" || kind === "choices") && !isSecretInput(input)
    ? splitLines(text)
    : text;
}

const pointerTo = ({ name }: Input): string => `/${name.replaceAll(".", "/")}`;

export type Fields = Record<string, unknown>;

function setField(fields: Fields, [key = "", ...rest]: readonly string[], value: unknown): void {
  if (rest.length === 0) fields[key] = value;
  else setField((fields[key] ??= {}) as Fields, rest, value);
}

/**
 * Reads the fields of the API's request. The API validates them.
 * @param isDraft a word such as NAME then stands for a required input that is still empty
 * @throws AppError invalid_request, with each text that is not in its input's format
 */
export function readFields(inputs: readonly Input[], values: InputValues, isDraft = false): Fields {
  const fields: Fields = {};
  const errors: FieldProblem[] = [];
  for (const input of inputs) {
    const text = textIn(values, input);
    const word = isDraft ? placeholderWord(input) : "";
    const blank = word ? readInput({ ...input, format: undefined }, word) : input.blank;
    const value = text === "" ? structuredClone(blank) : readInput(input, text);
    if (value !== undefined) setField(fields, input.name.split("."), value);
    else if (text !== "" || input.required === true) {
      const expected = text === "" ? "must not be blank" : (input.format?.expected ?? "");
      const detail = typeof expected === "string" ? expected : expected(text);
      errors.push({ pointer: pointerTo(input), detail });
    }
  }
  if (errors.length === 0) return fields;
  throw new AppError("invalid_request", "the form has errors", { meta: { errors } });
}

/** Assigns an error of the API to the inputs. Each shows its first problem. */
export function toProblems(inputs: readonly Input[], error: AppError): InputProblems {
  const problems: Partial<Record<string, string>> = {};
  const toLabel = (field: string) => inputs.find(({ name }) => name === field)?.label;
  for (const problem of error.meta.errors ?? []) {
    const input = inputs.find((input) => `${problem.pointer}/`.startsWith(`${pointerTo(input)}/`));
    if (input === undefined || input.kind === "hidden")
      problems["form"] ??= formatProblems([problem]);
    else problems[input.name] ??= replaceMentions(problem.detail, toLabel);
  }
  return Object.keys(problems).length > 0 ? problems : { form: error.message };
}

/** Stands in the command for a required input that is still empty. */
const placeholderWord = ({ required, label }: Input): string =>
  required === true ? label.toUpperCase().replaceAll(/\W+/g, "_") : "";
