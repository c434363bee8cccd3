/** Describes the commands of a command line in a form that can be stored and compared. */
import type { Command } from "commander";

/**
 * Maps each command to its arguments, as `<name>`, `[name]` or `<name...>`, and its flags, as
 * `--json`, `-f` or `--file=`. Flags that must be given end in an exclamation mark.
 */
export type CommandTree = Readonly<Record<string, readonly string[]>>;

export function commandTree(program: Command, commandPath: readonly string[] = []): CommandTree {
  const args = program.registeredArguments.map(({ required, variadic }) => {
    const dots = variadic ? "..." : "";
    return required ? `<${dots}>` : `[${dots}]`;
  });
  const flags = program.options.flatMap(({ short, long, required, optional, mandatory }) => {
    const end = `${required ? "=" : optional ? "=?" : ""}${mandatory ? "!" : ""}`;
    return [short, long].flatMap((name) => (name === undefined ? [] : [`${name}${end}`]));
  });
  const own = { [commandPath.join(" ")]: [...args, ...flags.sort()] };
  const below = program.commands.flatMap((command) =>
    [command.name(), ...command.aliases()].map((name) =>
      commandTree(command, [...commandPath, name]),
    ),
  );
  return Object.assign(own, ...below) as CommandTree;
}

/** Lists what worked in `then` and no longer works in `now`. */
export function lostCommands(then: CommandTree, now: CommandTree): string[] {
  return Object.entries(then).flatMap(([commandPath, had]) => {
    const has = now[commandPath];
    if (has === undefined) return [`command ${commandPath} is gone`];
    const isArgument = (text: string) => /^[<[]/.test(text);
    const required = (all: readonly string[]) => all.filter((text) => /^<|!$/.test(text));
    const more = required(has).filter((text) => !had.includes(text));
    const fewer = has.filter(isArgument).length < had.filter(isArgument).length;
    const takes = (text: string) =>
      // A required argument or value may have become optional.
      [text, text.replace("!", ""), text.replace(/=$/, "=?")].some((one) => has.includes(one));
    return [
      ...had.filter((text) => !isArgument(text) && !takes(text)).map((flag) => `${flag} is gone`),
      ...more.map((text) => `${text} is required now`),
      ...(fewer ? ["an argument is gone"] : []),
    ].map((text) => `${commandPath}: ${text}`);
  });
}
