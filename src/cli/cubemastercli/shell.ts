/** Shared by the commands of `cubemastercli`: output, required flags, flags for the network. */
import { Option, type Command } from "commander";
import { AppError } from "../../domain/core.ts";
import { collect, withJson, type CliContext } from "../kit/context.ts";
import type { OldOutput } from "./output.ts";

export interface CubeShell {
  readonly context: CliContext;
  readonly output: OldOutput;
  /** Leaves the commands out of the help, which they would only clutter. */
  readonly isHidden?: boolean;
}

/** @throws AppError invalid_request naming the flag */
export function required(value: string | undefined, flag: string): string {
  if (value !== undefined && value.trim() !== "") return value.trim();
  throw new AppError("invalid_request", `${flag} is required`);
}

/** Adds a command that also prints the service's response as JSON. */
export const command = (
  { isHidden = false }: CubeShell,
  group: Command,
  name: string,
  about: string,
): Command => withJson(group.command(name, { hidden: isHidden })).description(about);

/** Adds flags that change what the request's file says about the network. */
export function withNetwork(command: Command, isHidden = false): Command {
  const flags = [
    new Option("--allow-internet-access", "let the guest reach the internet"),
    new Option("--no-allow-internet-access", "keep the guest off the internet"),
    new Option(
      "--allow-out-cidr <cidr>",
      "allow this network, and deny the rest (repeat for more)",
    ),
    new Option("--deny-out-cidr <cidr>", "network the guest may not reach (repeat for more)"),
  ];
  for (const flag of flags) {
    if (flag.required) flag.argParser(collect);
    command.addOption(flag.hideHelp(isHidden));
  }
  return command;
}
