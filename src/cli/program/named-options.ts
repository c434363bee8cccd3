/** Defines options only for the commands that a command line names, which saves time at a start. */
import { Command, type Option } from "commander";

/**
 * Applies to the commands that are added from now on. A command that `argv` does not name keeps its
 * first option, so that the list of commands still shows `[options]`.
 */
export function keepNamedOptions(program: Command, argv: readonly string[]): void {
  const words = new Set(argv);
  const takesOption = (command: Command): boolean =>
    command.options.length === 0 ||
    words.has(command.name()) ||
    command.aliases().some((alias) => words.has(alias));

  class Subcommand extends Command {
    override createCommand(name?: string): Command {
      return new Subcommand(name);
    }

    override option(...args: unknown[]): this {
      return takesOption(this) ? super.option(...(args as [flags: string])) : this;
    }

    override addOption(option: Option): this {
      return takesOption(this) ? super.addOption(option) : this;
    }
  }
  program.createCommand = (name) => new Subcommand(name);
}
