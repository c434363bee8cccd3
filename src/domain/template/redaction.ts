/**
 * Redacts what only the owner of a template should know: values of environment variables and
 * annotations, and passwords. Names stay, so that a reader sees that there is a value. Pure.
 */
import { ANNOTATIONS } from "./create-request.ts";

/** Placeholder for a redacted value. */
export const REDACTED = "(hidden)";

/** Annotations that this product writes itself. They hold ids, digests and sizes. */
const OWN_ANNOTATIONS = new Set<string>(Object.values(ANNOTATIONS));

/** Requests may contain fields that this version does not know. */
const SECRET_NAME =
  /passw|secret|credential|authorization|^auth$|(private|api|access)_?key|(^|_)token$/i;
const NO_SECRETS = new Set(["next_token"]);

/**
 * Fields with texts that may quote a value: the last output of a guest, or a command line. Names
 * and references stay as they are, because a version or a word is a value in many images.
 */
const QUOTING = new Set([
  ...["last_error", "error_message", "error", "message", "detail", "warning", "note"],
  ...["why", "reason", "command", "args", "ready"],
]);

/** Shorter values are parts of too many words to be removed from texts. */
const LEAST_LENGTH_IN_TEXTS = 6;

interface Rules {
  /** Replaces a value. */
  readonly value: (text: string, about: Templates) => string;
  /** Replaces a text that may quote a value. */
  readonly text: (text: string, about: Templates) => string;
}

/** Ids of the templates that the objects around a value name, outermost first. */
type Templates = readonly string[];

type Fields = Readonly<Record<string, unknown>>;

const isFields = (value: unknown): value is Fields =>
  typeof value === "object" &&
  value !== null &&
  [Object.prototype, null].includes(Object.getPrototypeOf(value) as object | null);

const mapFields = (fields: Fields, change: (value: unknown, name: string) => unknown): Fields =>
  Object.fromEntries(Object.entries(fields).map(([name, value]) => [name, change(value, name)]));

/** Replaces every text in the value. */
function whole(value: unknown, rules: Rules, about: Templates): unknown {
  if (typeof value === "string") return rules.value(value, about);
  if (Array.isArray(value)) return value.map((item) => whole(item, rules, about));
  return isFields(value) ? mapFields(value, (item) => whole(item, rules, about)) : value;
}

/** An environment is a list of `NAME=value` or of `{key, value}`, or an object. */
function environment(value: unknown, rules: Rules, about: Templates): unknown {
  if (!Array.isArray(value)) return whole(value, rules, about);
  return value.map((item: unknown) => {
    if (isFields(item)) return { ...item, value: whole(item["value"], rules, about) };
    if (typeof item !== "string" || !item.includes("=")) return item;
    const at = item.indexOf("=") + 1;
    return item.slice(0, at) + rules.value(item.slice(at), about);
  });
}

function field(name: string, value: unknown, rules: Rules, about: Templates): unknown {
  if (name === "env" || name === "envs") return environment(value, rules, about);
  if (name === "annotations" && isFields(value)) {
    return mapFields(value, (item, key) =>
      OWN_ANNOTATIONS.has(key) ? item : whole(item, rules, about),
    );
  }
  if (SECRET_NAME.test(name) && !NO_SECRETS.has(name)) return whole(value, rules, about);
  return walk(value, rules, about, QUOTING.has(name));
}

function walk(value: unknown, rules: Rules, about: Templates, mayQuote = true): unknown {
  if (typeof value === "string") return mayQuote ? rules.text(value, about) : value;
  if (Array.isArray(value)) return value.map((item) => walk(item, rules, about, mayQuote));
  if (!isFields(value)) return value;
  const { template_id = value["snapshot_id"] ?? value["subject"] } = value;
  const inner = typeof template_id === "string" ? [...about, template_id] : about;
  return mapFields(value, (item, name) => field(name, item, rules, inner));
}

/** Lists the values that `redactValues` redacts. */
export function valuesIn(value: unknown): string[] {
  const found = new Set<string>();
  const note = (text: string): string => {
    found.add(text);
    return text;
  };
  walk(value, { value: note, text: (text) => text }, []);
  return [...found];
}

/**
 * Returns a copy without the values.
 * @param listValues lists a template's values. They are also removed from texts about it, such as
 * the last lines of a guest's console in an error message.
 * @param templateId the template that the value is about, unless a part of it names another
 * @param showsValues reports whether a template's values may stay
 */
export function redactValues<T>(
  value: T,
  listValues: (templateId: string) => readonly string[] = () => [],
  templateId = "",
  showsValues: (templateId: string) => boolean = () => false,
): T {
  const known = new Map<string, readonly string[]>();
  const longValues = (id: string): readonly string[] => {
    const values =
      known.get(id) ??
      listValues(id)
        .filter((text) => text.length >= LEAST_LENGTH_IN_TEXTS)
        // A value may be a part of another.
        .sort((a, b) => b.length - a.length);
    known.set(id, values);
    return values;
  };
  const decided = new Map<string, boolean>();
  const shows = (id: string): boolean => {
    if (!decided.has(id)) decided.set(id, showsValues(id));
    return decided.get(id) === true;
  };
  // All of them, because the request of a snapshot may name the template that its sandbox ran.
  const isShown = (about: Templates): boolean => about.length > 0 && about.every(shows);
  const text = (given: string, about: Templates): string => {
    const id = about.at(-1) ?? "";
    if (id === "" || given.length < LEAST_LENGTH_IN_TEXTS || isShown(about)) return given;
    return longValues(id).reduce((rest, text) => rest.replaceAll(text, REDACTED), given);
  };
  const rules: Rules = { value: (given, about) => (isShown(about) ? given : REDACTED), text };
  return walk(value, rules, templateId === "" ? [] : [templateId]) as T;
}
