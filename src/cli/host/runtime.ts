/** `templatecenter runtime check`: tests an exec driver's executable against the contract. */
import { resolve } from "node:path";
import { InvalidArgumentError, type Command } from "commander";
import { DEFAULT_GUEST } from "../../runtime/exec/check/default-guest.ts";
import type { CliIo } from "../../client/api/io.ts";
import { mebibytes, seconds } from "../kit/quantities.ts";
import type { CheckOptions } from "./runtime-check.ts";

const whole = (max: number) => (text: string) => {
  const value = /^\d+$/.test(text) ? Number(text) : 0;
  if (value < 1 || value > max) throw new InvalidArgumentError(`must be 1 to ${max}.`);
  return value;
};

const timeout = (text: string): number => {
  const value = seconds(text);
  if (value < 1 || value > 3_600) throw new InvalidArgumentError("must be 1 s to 1 h.");
  return value;
};

export function registerRuntime(program: Command, io: CliIo): void {
  const runtime = program.command("runtime").description("test your own runtime drivers");
  runtime
    .command("check <executable> [command...]")
    .description("check an exec driver's executable against each rule of the contract")
    .option("--rootfs <file>", "ext4 file to boot (default: busybox with a page and a note)")
    .option("--port <port>", "the guest's HTTP port", whole(65_535), DEFAULT_GUEST.port)
    .option("--path <path>", "path that responds when the guest is ready", DEFAULT_GUEST.path)
    .option(
      "--note-path <path>",
      "path that returns a note, and sets it from the query",
      DEFAULT_GUEST.notePath,
    )
    .option(
      "--memory <size>",
      "the guest's memory, such as 1g; a bare number is MiB",
      mebibytes,
      256,
    )
    .option(
      "--timeout <seconds>",
      "longest time for a guest to become ready, such as 5m",
      timeout,
      120,
    )
    .option("--only <checks>", "ids of checks, comma-separated", (text) =>
      text.split(",").filter(Boolean),
    )
    .option("--json", "print JSON")
    .addHelpText(
      "after",
      "\nCOMMAND, after --, is what the guest runs. The contract is in docs/reference/exec-driver.md." +
        "\nExit code 1 if a rule is broken.",
    )
    .action(async (executable: string, command: readonly string[], options: CheckOptions) => {
      const { checkExecutable } = await import("./runtime-check.ts");
      await checkExecutable(resolve(executable), command, options, io);
    });
}
