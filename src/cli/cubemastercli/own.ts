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
  const group = program.commands.find((command) => command.name() === name);
  if (group === undefined) throw new Error(`there is no command ${name}`);
  return group;
};

const createShell = (context: CliContext) => ({
  context,
  output: ownOutput(context.io),
  isHidden: true,
});

export function registerOldTemplateCommands(program: Command, context: CliContext): void {
  const templates = findGroup(program, "tpl");
  registerBuildCommands(templates, createShell(context));
  registerSetAlias(templates, createShell(context));
}

export function registerOldSnapshotCommands(program: Command, context: CliContext): void {
  registerDisks(findGroup(program, "snapshot"), "storage", createShell(context));
}

export function registerOldCommands(program: Command, context: CliContext): void {
  registerRollback(program, createShell(context));
  registerOperation(program, createShell(context));
}
