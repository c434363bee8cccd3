/** The command line that sends a request to the API, which the page shows as "Same as". */
import { isDeepStrictEqual } from "node:util";
import { Command } from "commander";
import { absoluteReference } from "../../client/sandboxes/image-source.ts";
import { shellWord, withoutUndefined } from "../../domain/core.ts";
import type { ApiRequest, DetachedRun, ToCommandLine } from "../../domain/index.ts";
import { commandPath, findCommand } from "../kit/command-tree.ts";
import type { CliContext } from "../kit/context.ts";
import { registerCommands } from "../program/commands.ts";
import { spellOptions } from "./field-options.ts";
import { NoSpelling, refuse, spellValue } from "./field-values.ts";
import { type Fields, type RouteCommand, listRouteCommands } from "./route-commands.ts";

/** By the name of their only command group. Each is defined at its first use. */
const programs = new Map<string, Command>();

function defineProgram(group: string): Command {
  const program = new Command();
  // Only actions use the context, and none of them runs.
  registerCommands(program, {} as CliContext, group);
  return program;
}

/** Returns the command with which the words begin. */
function defineCommand(words: readonly string[]): Command {
  return findCommand(programs.getOrInsertComputed(words[0] ?? "", defineProgram), words);
}

/** Returns the fields that the command's own words do not cover. @throws NoSpelling */
function listOpenFields({ sends = {}, defaults = {}, accepts }: RouteCommand, fields: Fields) {
  const has = ([field, value]: [string, unknown]) => isDeepStrictEqual(fields[field], value);
  if (!Object.entries(sends).every(has) || accepts?.(fields) === false) refuse();
  const covered = new Map(Object.entries({ ...defaults, ...sends }).filter(has));
  return new Map(Object.entries(fields).filter(([field]) => !covered.has(field)));
}

/** @throws NoSpelling */
function spellCommand(choice: RouteCommand, params: ApiRequest["params"], fields: Fields) {
  const open = listOpenFields(choice, fields);
  const words = choice.line.split(" ");
  const command = defineCommand(words);
  const names = commandPath(command).split(" ");
  const firstOption = words.findIndex((word) => word.startsWith("--"));
  const options = firstOption < 0 ? [] : words.splice(firstOption);
  const args = words.slice(names.length).flatMap((word, at) => {
    const name = word.slice(1, -1);
    if (word.startsWith("{")) return params?.[name] ?? refuse();
    if (!/^[<[]/.test(word)) return word;
    const value = open.get(name);
    if (!open.delete(name)) return word.startsWith("[") ? [] : refuse();
    return spellValue(command.registeredArguments[at] ?? refuse(), name, value);
  });
  options.push(...spellOptions(command, Object.fromEntries(open)));
  const isTyped = (flag = "") => options.some((word) => word.split("=")[0] === flag);
  if (command.options.some(({ mandatory, long }) => mandatory && !isTyped(long))) refuse();
  return args.some((word) => word.startsWith("-"))
    ? [...names, ...options, "--", ...args]
    : [...names, ...args, ...options];
}

/** No route has fields in both its query and its body, and no command repeats a parameter. */
function readFields({ query = {}, body = {} }: ApiRequest): Fields | undefined {
  const pairs = Object.entries(query).flatMap(([name, values = []]) =>
    [values].flat().map((value) => [name, value] as const),
  );
  const parameters = Object.fromEntries(pairs);
  if (pairs.length === 0) return withoutUndefined(body);
  const isPlain = Object.keys(parameters).length === pairs.length;
  return isPlain && Object.keys(withoutUndefined(body)).length === 0 ? parameters : undefined;
}

/** The options come first, because all that follows the image belongs to the sandbox's command. */
function spellRun({ command, isImage }: DetachedRun, { template_id, ...fields }: Fields) {
  const source = typeof template_id === "string" ? template_id : refuse();
  if (source.startsWith("-") || absoluteReference(source) !== source) refuse();
  // There, `run` takes two dashes for the end of its own options.
  if (command[0] === "--") refuse();
  const forImage = isImage ? [...(command.length === 0 ? ["-i"] : []), "-P"] : [];
  return [
    "run",
    "-d",
    ...forImage,
    ...spellOptions(defineCommand(["run"]), fields),
    source,
    ...command,
  ];
}

export const toCommandLine: ToCommandLine = (request) => {
  const fields = readFields(request);
  if (fields === undefined) return undefined;
  for (const choice of listRouteCommands(request.route)) {
    try {
      const words = request.run
        ? spellRun(request.run, fields)
        : spellCommand(choice, request.params, fields);
      return ["templatecenter", ...words.map(shellWord)].join(" ");
    } catch (error) {
      if (!(error instanceof NoSpelling)) throw error;
    }
  }
  return undefined;
};
