/** `mcp`. The SDK is loaded only when the server runs. */
import { type Command, InvalidArgumentError } from "commander";
import type { CliContext } from "../kit/context.ts";
import type { McpFlags } from "../../../client/mcp/session.ts";
import { type PolicyFlags, addPolicyFlags, readPolicy } from "./policy-flags.ts";

function parseName(name: string): string {
  if (name.length > 0 && name.length <= 256) return name;
  throw new InvalidArgumentError("must have 1 to 256 characters");
}

export function registerMcp(program: Command, context: CliContext): void {
  addPolicyFlags(program.command("mcp"))
    .description("serve sandboxes to an agent, by MCP on standard input and output")
    .option("--image <image|template>", "for sandboxes whose agent names none", "debian:13")
    .option("--keep", "keep its sandboxes and snapshots when the server ends")
    .option(
      "--name <name>",
      "share sandboxes only with servers of this name, also kept ones",
      parseName,
    )
    .action(async (flags: Omit<McpFlags, "policy"> & PolicyFlags, command: Command) => {
      const { serveMcp } = await import("../../../client/mcp/server.ts");
      await context.withClient(command, async (client) => {
        const policy = await readPolicy(client, flags);
        await serveMcp(context.io, client, { ...flags, policy }, program.version() ?? "");
      });
    });
}
