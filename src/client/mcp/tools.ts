/** The tools that an agent sees. */
import { Readable } from "node:stream";
import type { McpServer } from "@modelcontextprotocol/server";
import { z } from "zod";
import { AppError, MAX_FORKS, errorText } from "../../domain/index.ts";
import { MAX_OUTPUT_BYTES } from "./bounded-output.ts";
import { MAX_READ_BYTES, readForAgent, runForAgent } from "./guest-calls.ts";
import { McpSession } from "./session.ts";

const MAX_LISTED = 200;
const sandbox_id = z.string().min(1);
const path = z.string().startsWith("/").describe("absolute path in the sandbox");
const keep = z.boolean().optional().describe("keep it after this server has ended");

export function registerTools(server: McpServer, session: McpSession): void {
  function add<Shape extends z.ZodRawShape>(
    name: string,
    description: string,
    shape: Shape,
    run: (
      input: z.infer<z.ZodObject<Shape>>,
      signal: AbortSignal,
    ) => Promise<Record<string, unknown>>,
  ): void {
    const inputSchema: z.ZodType = z.strictObject(shape);
    const annotations = { readOnlyHint: /^(list|read)_/.test(name) };
    server.registerTool(
      name,
      { description, inputSchema, annotations },
      async (input, { mcpReq }) => {
        try {
          const result = await run(input as Parameters<typeof run>[0], mcpReq.signal);
          return {
            content: [{ type: "text", text: JSON.stringify(result) }],
            structuredContent: result,
          };
        } catch (error) {
          return { content: [{ type: "text", text: errorText(error) }], isError: true };
        }
      },
    );
  }

  add(
    "create_sandbox",
    "Start a Linux micro-VM. The first start of an image downloads it, and may take minutes.",
    {
      image: z
        .string()
        .min(1)
        .optional()
        .describe("OCI image such as python:3.13, template, or snapshot_id"),
      cpus: z.number().int().positive().optional(),
      memory: z.string().optional().describe("such as 512m or 4g"),
      env: z.record(z.string(), z.string()).optional(),
      secrets: z
        .array(z.string())
        .optional()
        .describe("stored secrets, each NAME or NAME=VARIABLE"),
      keep,
    },
    async (input, signal) => ({ sandbox_id: await session.create(input, signal) }),
  );

  add(
    "list_sandboxes",
    `List the newest ${MAX_LISTED} sandboxes that these tools can use.`,
    {},
    async () => ({ sandboxes: (await session.list()).slice(0, MAX_LISTED) }),
  );

  add(
    "run_command",
    `Run a command with sh. Of stdout and stderr, the middle beyond ${MAX_OUTPUT_BYTES} bytes is omitted.`,
    {
      sandbox_id,
      command: z.string().min(1),
      working_dir: path.optional(),
      timeout_s: z
        .number()
        .positive()
        .max(3_600)
        .default(50)
        .describe("the command is killed then"),
      background: z
        .boolean()
        .default(false)
        .describe("return at once, without output or timeout; for servers"),
    },
    async (input, signal) =>
      runForAgent(session, await session.find(input.sandbox_id), input, signal),
  );

  add(
    "read_file",
    `Read up to ${MAX_READ_BYTES} bytes of a file. If there are more, the result has next_offset.`,
    { sandbox_id, path, offset: z.number().int().nonnegative().default(0) },
    async (input, signal) =>
      readForAgent(session, await session.find(input.sandbox_id), input, signal),
  );

  add(
    "write_file",
    "Create or replace a file, and the folders above it.",
    { sandbox_id, path, content: z.string(), encoding: z.enum(["utf8", "base64"]).default("utf8") },
    async ({ content, encoding, ...input }, signal) => {
      // Node.js would skip what it cannot decode, and replace the file by the rest.
      if (encoding === "base64" && !/^[\w+/\s-]*={0,2}\s*$/.test(content))
        throw new AppError("invalid_request", "content is not base64");
      const bytes = Buffer.from(content, encoding);
      await session.client.call("PUT /v1/sandboxes/{id}/files", {
        params: { id: await session.find(input.sandbox_id) },
        query: { path: input.path },
        headers: { "content-type": "application/octet-stream" },
        stream: Readable.from([bytes]),
        signal,
      });
      return { size_bytes: bytes.length };
    },
  );

  add(
    "get_port_url",
    "Get a URL for a TCP port of the sandbox. It works on this machine, while this server runs.",
    { sandbox_id, port: z.number().int().min(1).max(65_535) },
    async (input) => ({
      url: await session.forward(await session.find(input.sandbox_id), input.port),
    }),
  );

  add(
    "snapshot_sandbox",
    "Save the sandbox's memory and disk. create_sandbox takes the snapshot_id as its image.",
    { sandbox_id, keep },
    async (input) => session.snapshot(await session.find(input.sandbox_id), input.keep),
  );

  add(
    "fork_sandbox",
    "Start copies of the sandbox, with its files and running processes.",
    { sandbox_id, count: z.number().int().min(1).max(MAX_FORKS).default(1) },
    async (input) => session.fork(await session.find(input.sandbox_id), input.count),
  );

  add("delete_sandbox", "Delete the sandbox with its files.", { sandbox_id }, async (input) => {
    await session.delete(await session.find(input.sandbox_id));
    return { deleted: true };
  });
}
