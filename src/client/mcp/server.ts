/** Serves MCP until the client closes standard input, or a signal comes. */
import { McpServer } from "@modelcontextprotocol/server";
import { serveStdio } from "@modelcontextprotocol/server/stdio";
import type { Client } from "../api/client.ts";
import { type McpFlags, McpSession } from "./session.ts";
import { registerTools } from "./tools.ts";
import type { CliIo } from "../api/io.ts";

export async function serveMcp(
  io: CliIo,
  client: Client,
  flags: McpFlags,
  version: string,
): Promise<void> {
  const session = new McpSession(io, client, flags);
  const ended = new Promise((resolve) => {
    process.stdin.once("end", resolve).once("close", resolve);
    io.catchSignals?.(resolve);
  });
  const connection = serveStdio(() => {
    const server = new McpServer({ name: "templatecenter", version });
    registerTools(server, session);
    return server;
  });
  await ended;
  await connection.close();
  await session.close();
}
