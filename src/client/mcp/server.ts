/** Serves MCP until the client closes standard input, or a signal comes. */
import { Readable } from "node:stream";
import { INVALID_REQUEST, McpServer } from "@modelcontextprotocol/server";
import { StdioServerTransport, serveStdio } from "@modelcontextprotocol/server/stdio";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { formatInstructions, readOffer } from "./offer.ts";
import type { McpOptions } from "./options.ts";
import { McpSession } from "./session.ts";
import { registerTools } from "./tools.ts";
import { INPUT_LIMITS } from "../../domain/index.ts";
import { type Refusal, limitMessages } from "./message-limits.ts";

export async function serveMcp(
  io: CliIo,
  client: Client,
  options: McpOptions,
  version: string,
): Promise<void> {
  const offer = await readOffer(client, options);
  const instructions = formatInstructions(offer, options);
  const session = new McpSession(io, client, options, offer);
  const refuse = ({ id, message }: Refusal): void => {
    io.err(`warning: ${message}\n`);
    if (id === undefined) return;
    const error = { code: INVALID_REQUEST, message };
    transport.send({ jsonrpc: "2.0", id, error }).catch(() => undefined);
  };
  const input = Readable.from(limitMessages(process.stdin, refuse), { highWaterMark: 1 });
  const maxBufferSize = INPUT_LIMITS.messageBytes;
  const transport = new StdioServerTransport(input, undefined, { maxBufferSize });
  const ended = new Promise((resolve) => {
    input.once("end", resolve).once("close", resolve);
    io.catchSignals?.(resolve);
  });
  const connection = serveStdio(
    () => {
      const server = new McpServer({ name: "templatecenter", version }, { instructions });
      registerTools(server, { clock: io.clock, session, offer });
      return server;
    },
    { transport },
  );
  await ended;
  await connection.close();
  await session.close();
}
