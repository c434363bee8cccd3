/** Tells the options of `run` and `exec` from those of the command that they start. */
import type { Command, Option } from "commander";

export interface SeparatedArguments {
  readonly args: string[];
  /** The command line is a `run` with docker's exit codes. */
  readonly isRun: boolean;
}

const WITH_COMMAND = ["run", "create", "exec", "sandbox run", "sandbox exec"];

const listOptions = (command: Command | null): readonly Option[] =>
  command === null ? [] : [...command.options, ...listOptions(command.parent)];

/** Reports whether the next word is the value of this option, or of the last one of `-ite`. */
function takesNext(command: Command, word: string): boolean {
  const needsValue = (flag: string): boolean =>
    listOptions(command).some(
      ({ long, short, required }) => required && [long, short].includes(flag),
    );
  if (word.startsWith("--")) return needsValue(word);
  return (
    word
      .slice(1)
      .split("")
      .findIndex((letter) => needsValue(`-${letter}`)) ===
    word.length - 2
  );
}

/**
 * Puts `--` before the command of `exec SANDBOX COMMAND` and `run IMAGE COMMAND`, so that the
 * command's own options are not taken for ours. Other command lines are returned as they are.
 */
export function separateArguments(program: Command, argv: readonly string[]): SeparatedArguments {
  const args = [...argv];
  let command = program;
  let path = "";
  let hasTarget = false;
  const separateAt = (at: number): SeparatedArguments => {
    if (args[at] !== "--") args.splice(at, 0, "--");
    const hasCommand = args.length - at > (hasTarget ? 1 : 2);
    return { args, isRun: path === "run" || (path === "sandbox run" && hasCommand) };
  };
  for (let at = 0; at < args.length; at++) {
    const word = args[at] ?? "";
    if (word === "--") return separateAt(at);
    if (word.startsWith("-") && word !== "-") {
      if (takesNext(command, word)) at++;
    } else if (!WITH_COMMAND.includes(path)) {
      const child = command.commands.find((command) => command.name() === word);
      if (child === undefined) break;
      command = child;
      path = `${path} ${word}`.trim();
    } else if (hasTarget) return separateAt(at);
    else {
      hasTarget = true;
      // Unlike `run`, `sandbox run` also takes options after the template.
      if (path !== "sandbox run") return separateAt(at + 1);
    }
  }
  return { args, isRun: path === "run" };
}
