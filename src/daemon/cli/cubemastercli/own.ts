/**
 * Commands of `cubemastercli` that this program keeps only for scripts, and hides from its help.
 */
import type { Command } from "commander";
import type { CliContext } from "../kit/context.ts";
import { registerBuildCommands } from "./jobs.ts";
import { ownOutput } from "./output.ts";
import { registerDisks, registerOperation, registerRollback } from "./snapshots.ts";
import { registerSetAlias } from "./templates.ts";

const findGroup = (program: Command, name: string): Command => {
  const group = program.commands.find((one) => one.name() === name);
  if (group === undefined) throw new Error(`there is no command ${name}`);
  return group;
};

export function registerOldCommands(program: Command, context: CliContext): void {
  const shell = { context, output: ownOutput(context.io), isHidden: true };
  const templates = findGroup(program, "tpl");
  registerBuildCommands(templates, shell);
  registerSetAlias(templates, shell);
  registerDisks(findGroup(program, "snapshot"), "storage", shell);
  registerRollback(program, shell);
  registerOperation(program, shell);
}
