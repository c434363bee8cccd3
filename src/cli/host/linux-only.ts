/** Refuses the commands of a sandbox host on other systems, where only the client works. */
import type { Command } from "commander";
import { REMOTE_HINT } from "../../client/api/start-hint.ts";
import { AppError } from "../../domain/core.ts";

const HOST_COMMAND = /^(daemon|guest|runtime|install-units|config check|image (build|verify))( |$)/;

const listWords = (command: Command): string[] =>
  command.parent === null ? [] : [...listWords(command.parent), command.name()];

export function requireLinuxForHostCommands(program: Command): void {
  if (process.platform === "linux") return;
  program.hook("preAction", (_program, command) => {
    const name = listWords(command).join(" ");
    if (!HOST_COMMAND.test(name)) return;
    throw new AppError("config_invalid", `templatecenter ${name} needs Linux`, {
      meta: { hint: REMOTE_HINT },
    });
  });
}
