/** Finds the commands that a user may have meant by an unknown command. */
import type { Command } from "commander";
import { nearest } from "../../domain/core.ts";
import { commandPath, findChild, listNames } from "../kit/command-tree.ts";
import { type Advice, KNOWN_COMMANDS, NOUNS, SYNONYMS } from "./known-mistakes.ts";

/** Leaves out hidden commands and `help`. */
export const listChildren = (group: Command): Command[] =>
  group
    .createHelp()
    .visibleCommands(group)
    .filter((command) => group.commands.includes(command));

const listBelow = (group: Command): Command[] =>
  listChildren(group).flatMap((command) => [command, ...listBelow(command)]);

const singular = (word: string): string => word.replace(/(?<=x)es$|s$/, "");

function findNoun(program: Command, word = ""): Command | undefined {
  const found = findChild(program, NOUNS.get(singular(word)) ?? singular(word));
  return found !== undefined && found.commands.length > 0 ? found : undefined;
}

/** Selects the commands with this name, or else those with its first synonym that any has. */
function selectByVerb(commands: readonly Command[], verb: string): Command[] {
  const verbs = [verb, ...(SYNONYMS.find((row) => row.includes(verb)) ?? [])];
  const matches = verbs.map((name) =>
    commands.filter((command) => listNames(command).includes(name)),
  );
  return matches.find((found) => found.length > 0) ?? [];
}

/** Lists the kinds of objects that a command takes, by the names of its arguments. */
const listSubjects = (program: Command, command: Command): Command[] =>
  command.registeredArguments
    .flatMap((argument) => argument.name().split("|"))
    .flatMap((name) => findNoun(program, name) ?? []);

function toAdvice(found: readonly Command[]): Advice | undefined {
  const commands = found.map((command) => {
    const words = command.registeredArguments.map((argument) =>
      argument.required ? argument.name() : `[${argument.name()}]`,
    );
    return `${commandPath(command)} ${words.join(" ").toUpperCase()}`.trim();
  });
  return commands.length === 0 ? undefined : { commands };
}

/** Never suggests a command for another kind of object: `job rm` must not lead to `rm`. */
function suggestForNoun(program: Command, noun: Command, verb: string): Advice | undefined {
  const all = listBelow(program);
  const related = all.filter((command) => listSubjects(program, command).includes(noun));
  const named = all.filter((command) => listNames(command).includes(verb));
  // A verb that only one command has, such as `join`, may be meant under any noun.
  const isGeneral = (command: Command) =>
    !listSubjects(program, command).some((subject) => ["sandbox", "tpl"].includes(subject.name()));
  return (
    KNOWN_COMMANDS.get(`${commandPath(noun)} ${verb}`) ??
    toAdvice(selectByVerb(listChildren(noun), verb)) ??
    toAdvice(selectByVerb(related, verb)) ??
    toAdvice(named.length === 1 && !SYNONYMS.flat().includes(verb) ? named.filter(isGeneral) : [])
  );
}

function suggestAtTop(program: Command, word: string, next?: string): Advice | undefined {
  const noun = findNoun(program, word);
  if (noun !== undefined) {
    const advice =
      next === undefined
        ? (KNOWN_COMMANDS.get(noun.name()) ?? suggestForNoun(program, noun, "list"))
        : suggestForNoun(program, noun, next);
    return advice ?? { commands: [`${noun.name()} --help`] };
  }
  // The verb may stand before its noun, as in `list volumes`.
  const object = findNoun(program, next);
  return (
    KNOWN_COMMANDS.get(`${word} ${next ?? ""}`) ??
    (object && suggestForNoun(program, object, word)) ??
    KNOWN_COMMANDS.get(word) ??
    toAdvice(selectByVerb(listChildren(program), word)) ??
    toAdvice(selectByVerb(listBelow(program), word))
  );
}

/** @param word is no command of the group */
export function suggestCommands(
  program: Command,
  group: Command,
  word: string,
  next?: string,
): Advice | undefined {
  if (group === program) return suggestAtTop(program, word, next);
  // `image` is a group of ours, but docker's commands in it are about templates.
  const advice = suggestForNoun(program, findNoun(program, commandPath(group)) ?? group, word);
  // docker has `tag SOURCE TARGET`.
  const isDockerTag =
    group.name() === "tag" && next !== undefined && listSimilarNames(group, word).length === 0;
  return advice ?? (isDockerTag ? KNOWN_COMMANDS.get("tpl tag") : undefined);
}

const sortLetters = (word: string): string => word.split("").sort().join("");

/**
 * Lists the names that differ by one letter or by swapped letters, or that begin with the word.
 * Commander allows three edits, which turns one real word into another.
 */
export function listSimilarNames(group: Command, word: string): string[] {
  const isSimilar = (name: string): boolean =>
    nearest(word, [name], sortLetters(word) === sortLetters(name) ? 2 : 1) !== undefined ||
    (word.length === 3 && sortLetters(word) === sortLetters(name)) ||
    (word.length >= 3 && name.startsWith(word));
  return group.createHelp().visibleCommands(group).flatMap(listNames).filter(isSimilar);
}
