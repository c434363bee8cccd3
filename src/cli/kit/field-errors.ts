/** Words errors about values with the options and arguments that the user has typed. */
import type { Command, Option } from "commander";
import type { CliIo } from "../../client/api/io.ts";
import {
  type AppError,
  BARE_MEMORY_DETAIL,
  describeFields,
  fieldName,
  listsProblems,
  parsePointer,
  replaceMentions,
} from "../../domain/core.ts";
import { readFieldSources } from "./field-sources.ts";
import { type InputCandidates, listCandidates } from "./field-flags.ts";
import { findUnit } from "./field-units.ts";

export interface TypedCommand {
  readonly command: Command;
  readonly argv: readonly string[];
  readonly io: CliIo;
}

interface Subject {
  readonly name: string;
  readonly part?: string | undefined;
}

/** Fields whose keys are the user's own. */
const MAPS = new Set(["env", "labels", "node_labels", "extra"]);

/** An option that was not typed has its long form. */
function spell({ long, short }: Pick<Option, "long" | "short">, argv: readonly string[]): string {
  const isLong = argv.some((word) => word.split("=")[0] === long);
  const isShort = argv.some((word) => /^-[^-]/.test(word) && word.includes(short?.[1] ?? "\0"));
  return (isShort && !isLong ? short : long) ?? short ?? "";
}

const findOptions = (command: Command, names: readonly string[]): Option[] =>
  command.options.filter(({ long = "" }) => names.includes(long.slice(2)));

/** Several options can add to one field, as `--env` and `--env-file` do. */
function findTypedOption({ command, argv }: TypedCommand, { names, field, rest }: InputCandidates) {
  const given = findOptions(command, names).filter(
    (option) => command.getOptionValueSource(option.attributeName()) === "cli",
  );
  const hasKey = (option: Option): boolean =>
    [command.getOptionValue(option.attributeName()) as unknown]
      .flat()
      .some((value) => String(value).split("=")[0] === rest[0]);
  const withKey = MAPS.has(field) ? given.filter(hasKey) : [];
  const flags = (withKey.length > 0 ? withKey : given).map((option) => spell(option, argv));
  return flags.length === 0 ? undefined : flags.join(" or ");
}

function findArgument({ command }: TypedCommand, { names }: InputCandidates): string | undefined {
  const found = command.registeredArguments.find(
    (argument, at) => at < command.args.length && names.includes(argument.name()),
  );
  return found && `the argument <${found.name()}>`;
}

/** For a field that is required, or that the problem of another field mentions. */
const findAnyOption = ({ command, argv }: TypedCommand, { names }: InputCandidates) =>
  findOptions(command, names).map((option) => spell(option, argv))[0];

/** The part of an option's value that a path names, such as the `address` of `--add-host`. */
function findPart({ field, rest: [key] }: InputCandidates) {
  if (key === undefined || ["reserved", "proxy"].includes(field)) return undefined;
  if (MAPS.has(field)) return JSON.stringify(key);
  return `the ${key === "key" ? "name" : key.replaceAll("_", " ")}`;
}

function findInput(
  typed: TypedCommand,
  path: readonly string[],
  finders: readonly (typeof findArgument)[],
): Subject | undefined {
  for (const find of finders) {
    for (const candidates of listCandidates(path)) {
      const name = find(typed, candidates);
      if (name !== undefined) return { name, part: findPart(candidates) };
    }
  }
  return undefined;
}

function withUnit(detail: string, path: readonly string[]): string {
  const format = findUnit(path.at(-1) ?? "")?.describe;
  if (format === undefined) return detail.replace(BARE_MEMORY_DETAIL, "a bare number is MiB");
  return detail.replace(/(?<=^must be at (?:most|least) )\d+$/, (limit) => format(Number(limit)));
}

/** `tpl commit` sends the content of its file as this field. */
const withoutWrapper = (path: readonly string[]) =>
  path[0] === "create_request" ? path.slice(1) : path;

/** For a value that the command has derived, such as from an image. */
function describeUnknown(path: readonly string[]): string {
  const { field = "request" } = listCandidates(path).at(-1) ?? {};
  return `the ${field.replaceAll("_", " ")}`;
}

/** Errors of other kinds may quote a guest's output or the daemon's configuration. */
const MENTIONS_FIELDS = ["invalid_request", "driver_unsupported"];

function findSubject(typed: TypedCommand, path: readonly string[]): Subject {
  const { file, nameSource } = readFieldSources(typed.io);
  const source = nameSource?.(path);
  if (source !== undefined) return { name: source };
  const given = findInput(typed, path, [findTypedOption, findArgument]);
  if (given !== undefined) return given;
  if (file !== undefined) return { name: file, part: fieldName(withoutWrapper(path)) };
  return findInput(typed, path, [findAnyOption]) ?? { name: describeUnknown(path) };
}

/** Replaces the fields that a text mentions with their options, unless the user has written them. */
function mentionOptions(text: string, typed: TypedCommand): string {
  if (readFieldSources(typed.io).file !== undefined) return text;
  return replaceMentions(text, (field) =>
    typed.argv.some((word) => word.includes(field))
      ? undefined
      : findInput(typed, [field], [findTypedOption, findAnyOption])?.name,
  );
}

/** Commands word their own errors with long options, also if the user has typed the short ones. */
export function respellOptions(text: string, typed?: TypedCommand): string {
  if (typed === undefined) return text;
  return text.replaceAll(/"[^"]*"|`[^`]*`|(?<![\w-])--([a-z][a-z-]*)/g, (word, name?: string) => {
    const candidates = { names: [name ?? ""], field: "", rest: [] };
    return findTypedOption(typed, candidates) ?? word;
  });
}

/** Returns one line for each option or argument. `text` is the error's message. */
export function describeFieldErrors(error: AppError, text: string, typed?: TypedCommand): string[] {
  if (typed === undefined) return [text];
  const { errors = [] } = error.meta;
  if (listsProblems(text, errors)) {
    return describeFields(errors, {
      nameField(path) {
        const { name, part } = findSubject(typed, path);
        return part === undefined ? name : `${name}:`;
      },
      reword(detail, path) {
        const { name, part } = findSubject(typed, path);
        const isInFile = name === readFieldSources(typed.io).file;
        const reworded = isInFile ? detail : mentionOptions(withUnit(detail, path), typed);
        return part === undefined ? reworded : `${part} ${reworded}`;
      },
    });
  }
  const sentence = MENTIONS_FIELDS.includes(error.code)
    ? respellOptions(mentionOptions(text, typed), typed)
    : text;
  // The sentence has its own subject, which is enough for an argument.
  const path = parsePointer(errors[0]?.pointer ?? "");
  const option = findInput(typed, path, [findTypedOption])?.name;
  const source = option ?? (path.length > 0 ? readFieldSources(typed.io).file : undefined);
  return [source === undefined || sentence.includes(source) ? sentence : `${source}: ${sentence}`];
}

// Commander passes an invalid value to `outputError` only as one of these two sentences.
const INVALID_OPTION =
  /^error: option '(?:(?<short>-\w), )?(?<long>--[\w-]+)[^']*' argument '(?<value>.*)' is invalid\. (?<reason>.*?)\.?\n$/s;
const INVALID_ARGUMENT =
  /^error: command-argument value '(?<value>.*)' is invalid for argument '(?<name>.*?)'\. (?<reason>.*?)\.?\n$/s;

/** A detail that begins with a verb continues the sentence, and needs no colon. */
const BEGINS_WITH_VERB = /^(must|is|has|needs) /;

function describeValue(input: string, value = "", reason = ""): string {
  const detail = reason
    .replace(/^Allowed choices are /, "must be one of ")
    .replace(/^expected /, "must be ")
    .replace(/^It /, "");
  const quoted = JSON.stringify(value);
  if (detail.includes(quoted)) return `error: ${input}: ${detail}\n`;
  if (BEGINS_WITH_VERB.test(detail)) return `error: ${input} ${quoted} ${detail}\n`;
  return `error: ${input} ${quoted}: ${detail}\n`;
}

/**
 * Names an option as its user has typed it. Commander gives the whole definition, such as
 * `-m, --memory <size>`.
 */
export function rewordParserError(text: string, argv: readonly string[]): string {
  const option = INVALID_OPTION.exec(text)?.groups;
  if (option !== undefined) {
    const { long, short, value, reason } = option;
    return describeValue(spell({ long, short }, argv), value, reason);
  }
  const argument = INVALID_ARGUMENT.exec(text)?.groups;
  if (argument !== undefined) {
    const { name, value, reason } = argument;
    return describeValue(`the argument <${name}>`, value, reason);
  }
  return text;
}
