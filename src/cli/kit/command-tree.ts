/** Finds commands by their names, and the names of commands. */
import type { Command } from "commander";

export const listNames = (command: Command): string[] => [command.name(), ...command.aliases()];

export const findChild = (group: Command, word = ""): Command | undefined =>
  group.commands.find((command) => listNames(command).includes(word));

/** Returns the words that reach a command, such as `volume snapshot list`. */
export const commandPath = (command: Command): string =>
  command.parent === null ? "" : `${commandPath(command.parent)} ${command.name()}`.trim();

/** Follows the words for as long as they name commands. */
export function findCommand(group: Command, [word, ...rest]: readonly string[]): Command {
  const child = findChild(group, word);
  return child === undefined ? group : findCommand(child, rest);
}
