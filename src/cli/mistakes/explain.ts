/**
 * Words the errors about unknown commands, unknown options and surplus arguments. They never repeat
 * an argument or an option's value, which may be a secret.
 */
import type { Command, CommanderError } from "commander";
import { listExamples } from "../kit/examples.ts";
import { commandPath, findChild, findCommand } from "../kit/command-tree.ts";
import { secretValueHint } from "../sandboxes/secret.ts";
import { type Advice, KNOWN_OPTIONS } from "./known-mistakes.ts";
import { listChildren, listSimilarNames, suggestCommands } from "./suggestions.ts";
import type { Output } from "../../client/api/plain-text.ts";

const fullName = (command: Command): string => `templatecenter ${commandPath(command)}`.trim();
const withoutValue = (word: string): string => word.replace(/[=\s].*/s, "");
const findOption = (command: Command, flag: string) =>
  command.options.find(({ long }) => long === flag);
const takesSecret = (command: Command): boolean =>
  /^secret (create|update)$/.test(commandPath(command));

/** Commander leaves in each command the words that it has not taken as options. */
function findFailedCommand(command: Command): Command {
  const child = findChild(command, command.args[0]);
  return child === undefined ? command : findFailedCommand(child);
}

function formatAdvice(program: Command, { note, commands }: Advice): string[] {
  if (note !== undefined) {
    const lines = commands.map((line) => `  templatecenter ${line}`);
    return [`hint: ${note}${lines.length > 0 ? ":" : ""}`, ...lines];
  }
  const width = Math.max(...commands.map((line) => line.length));
  return [
    `hint: try ${commands.length > 1 ? "one of these commands" : "this command"}:`,
    ...commands.map((line) => {
      const command = findCommand(program, line.split(" "));
      return `  templatecenter ${line.padEnd(width)}  # ${command.summary() || command.description()}`;
    }),
  ];
}

function explainCommand(program: Command, group: Command, args: readonly string[]): string[] {
  const [typed = "", next] = args;
  const word = typed.toLowerCase();
  const error = `error: unknown command '${`${commandPath(group)} ${withoutValue(typed)}`.trim()}'`;
  const advice = suggestCommands(program, group, word, next?.startsWith("-") ? undefined : next);
  if (advice !== undefined) return [error, ...formatAdvice(program, advice)];
  const similar = listSimilarNames(group, word);
  if (similar.length > 0)
    return [error, `(Did you mean ${similar.length > 1 ? "one of " : ""}${similar.join(", ")}?)`];
  if (group === program) return [error, "hint: list the commands: templatecenter --help"];
  const names = listChildren(group).map((command) => command.name());
  return [
    error,
    `hint: the commands of '${commandPath(group)}' are: ${names.join(", ")}`,
    `hint: see what they do: ${fullName(group)} --help`,
  ];
}

function explainArguments(command: Command, count: number): string[] {
  const { length } = command.registeredArguments;
  const limit = ["no arguments", "only 1 argument"][length] ?? `only ${length} arguments`;
  const error = `error: '${commandPath(command)}' takes ${limit}, but got ${count}`;
  if (takesSecret(command)) return [error, `hint: ${secretValueHint(command.name())}`];
  const name = fullName(command);
  const filtersNames = /\bname\b/.test(findOption(command, "--filter")?.description ?? "");
  const examples = filtersNames
    ? [`${name} --filter name=NAME`]
    : listExamples(commandPath(command));
  return [
    error,
    `usage: ${name} ${command.usage()}`,
    ...(examples.length > 0 ? [`hint: ${filtersNames ? "select by name" : "for example"}:`] : []),
    ...examples.map((line) => `  ${line}`),
    `hint: list its options: ${name} --help`,
  ];
}

function explainOption(command: Command, message: string): string[] {
  const [, typed = "", similar] = /'(.*)'(?:\n(\(Did you mean .*\)))?$/s.exec(message) ?? [];
  // A value may begin with a dash, as a key in PEM does.
  if (takesSecret(command)) {
    const error = `error: unknown option for '${commandPath(command)}'`;
    return [error, similar ?? `hint: ${secretValueHint(command.name())}`];
  }
  const flag = withoutValue(typed);
  if (flag !== typed && findOption(command, flag) !== undefined)
    return [`error: ${flag} takes no value`];
  const error = `error: unknown option '${flag}'`;
  const known = KNOWN_OPTIONS.get(flag);
  if (known !== undefined && findOption(command, known.beside) !== undefined)
    return [error, `hint: ${known.note}`];
  return [error, similar ?? `hint: list the options: ${fullName(command)} --help`];
}

function listLines(error: CommanderError, parsed: Command, createWhole: () => Command): string[] {
  const failed = findFailedCommand(parsed);
  const { args, commands, registeredArguments } = failed;
  // For a group with an action of its own, such as `audit`, commander sees a surplus argument.
  const isCommand =
    commands.length > 0 && registeredArguments.length === 0 && args[0]?.startsWith("-") === false;
  if (isCommand || error.code === "commander.unknownCommand") {
    const program = createWhole();
    return explainCommand(program, findCommand(program, commandPath(failed).split(" ")), args);
  }
  return error.code === "commander.unknownOption"
    ? explainOption(failed, error.message)
    : explainArguments(failed, args.length);
}

/**
 * @param parsed the program that has thrown the error, which has only the commands that were typed
 * @param createWhole creates the program with all commands
 */
export const explainMistake = (
  error: CommanderError,
  parsed: Command,
  createWhole: () => Command,
): Output => listLines(error, parsed, createWhole).map((line) => `${line}\n`);
