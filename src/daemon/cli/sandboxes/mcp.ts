/** `mcp`. The SDK is loaded only when the server runs. */
import type { Command } from "commander";
import type { CliContext } from "../kit/context.ts";
import type { McpFlags } from "../../../client/mcp/session.ts";

export function registerMcp(program: Command, context: CliContext): void {
  program
    .command("mcp")
    .description("serve sandboxes to an agent, by MCP on standard input and output")
    .option("--image <image|template>", "for sandboxes whose agent names none", "debian:13")
    .option("--keep", "keep its sandboxes and snapshots when the server ends")
    .action(async (flags: McpFlags, command: Command) => {
      const { serveMcp } = await import("../../../client/mcp/server.ts");
      await context.withClient(command, (client) =>
        serveMcp(context.io, client, flags, program.version() ?? ""),
      );
    });
}
