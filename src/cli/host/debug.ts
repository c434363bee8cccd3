/** The command `debug bundle`. Its work is loaded only when it runs. */
import type { Command } from "commander";
import type { CliContext } from "../kit/context.ts";
import { DEFAULT_FILE } from "./default-file.ts";

export function registerDebug(program: Command, context: CliContext): void {
  program
    .command("debug")
    .description("collect information for a bug report")
    .command("bundle")
    .description("write this node's state and logs to an archive, without secrets")
    .argument("[file]", "archive to create (default templatecenter-debug-TIME.tar.gz)")
    .option("--log <file>", "the daemon's log, if it does not go to the journal")
    .option("--config <file>", `configuration of a daemon that is down (default ${DEFAULT_FILE})`)
    .option("--guest-output", "include build commands and what guests printed; may show secrets")
    .action(async (file: string | undefined, _flags: unknown, command: Command) => {
      const { writeDebugBundle } = await import("./debug-bundle.ts");
      await writeDebugBundle(context, command, { file, version: program.version() ?? "" });
    });
}
