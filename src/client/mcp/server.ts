/** Serves MCP until the client closes standard input, or a signal comes. */
import { McpServer } from "@modelcontextprotocol/server";
import { serveStdio } from "@modelcontextprotocol/server/stdio";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { formatInstructions, readOffer } from "./offer.ts";
import type { McpOptions } from "./options.ts";
import { McpSession } from "./session.ts";
import { registerTools } from "./tools.ts";

export async function serveMcp(
  io: CliIo,
  client: Client,
  options: McpOptions,
  version: string,
): Promise<void> {
  const offer = await readOffer(client, options);
  const instructions = formatInstructions(offer, options);
  const session = new McpSession(io, client, options, offer);
  const ended = new Promise((resolve) => {
    process.stdin.once("end", resolve).once("close", resolve);
    io.catchSignals?.(resolve);
  });
  const connection = serveStdio(() => {
    const server = new McpServer({ name: "templatecenter", version }, { instructions });
    registerTools(server, { clock: io.clock, session, offer });
    return server;
  });
  await ended;
  await connection.close();
  await session.close();
}
