/** The tools that an agent sees. */
import type { McpServer } from "@modelcontextprotocol/server";
import { z } from "zod";
import { AppError, type Clock, MAX_FORKS } from "../../domain/index.ts";
import { MAX_OUTPUT_BYTES } from "./bounded-output.ts";
import { MAX_READ_BYTES } from "./files.ts";
import { type Offer, mayWrite } from "./offer.ts";
import type { McpSession } from "./session.ts";
import { type ToolCall, runToolCall, withPlainIssues } from "./tool-call.ts";

const MAX_LISTED = 200;
const MAX_WAIT_S = 3_600;
const sandbox_id = z.string().min(1);
const process_id = z.number().int().positive();
const path = z.string().describe("absolute, or relative to where commands start");
const encoding = z.enum(["utf8", "base64"]).default("utf8");
const keep = z.boolean().optional().describe("keep it after this server has ended");

/** A single digit after the last group of four holds no byte. */
const isBase64 = (text: string): boolean =>
  /^[\w+/\s-]*(?:={1,2}\s*)?$/.test(text) && text.replaceAll(/[\s=]/g, "").length % 4 !== 1;

function decode(name: string, text: string, encoding: "utf8" | "base64"): Buffer {
  // Node.js would skip what it cannot decode, and write the rest.
  if (encoding === "base64" && !isBase64(text))
    throw new AppError("invalid_request", `${name} is not base64`);
  return Buffer.from(text, encoding);
}

export function registerTools(
  server: McpServer,
  { clock, session, offer }: { clock: Clock; session: McpSession; offer: Offer },
): void {
  const { commands, files, ports } = session;
  function add<Shape extends z.ZodRawShape>(
    name: string,
    description: string,
    shape: Shape,
    run: (input: z.infer<z.ZodObject<Shape>>, call: ToolCall) => Promise<Record<string, unknown>>,
  ): void {
    const inputSchema = withPlainIssues(z.strictObject(shape));
    const annotations = { readOnlyHint: /^(list|read)_/.test(name) };
    server.registerTool(name, { description, inputSchema, annotations }, (input, { mcpReq }) =>
      runToolCall(clock, mcpReq, (call) => run(input as Parameters<typeof run>[0], call)),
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
        .describe(
          `OCI image, template, or a snapshot_id of snapshot_sandbox; default: ${offer.defaultImage}`,
        ),
      cpus: z.number().int().positive().optional(),
      memory: z.string().optional().describe("such as 512m or 4g"),
      env: z.record(z.string(), z.string()).optional(),
      secrets: z
        .array(z.string())
        .optional()
        .describe("further variables for the secrets that the user allows, each NAME=VARIABLE"),
      keep,
    },
    async (input, call) => ({ sandbox_id: await session.create(input, call) }),
  );

  add(
    "list_sandboxes",
    `List the newest ${MAX_LISTED} sandboxes that these tools can use.`,
    {},
    async () => ({ sandboxes: (await session.list()).slice(0, MAX_LISTED) }),
  );

  add(
    "run_command",
    `Run a command with bash, or with sh if the image lacks bash. Each call has a new shell, so cd and export do not last. Of stdout and stderr, the middle beyond ${MAX_OUTPUT_BYTES} bytes is omitted.`,
    {
      sandbox_id,
      command: z.string().min(1),
      working_dir: path.optional(),
      timeout_s: z
        .number()
        .positive()
        .max(MAX_WAIT_S)
        .default(50)
        .describe("the command is killed then"),
      background: z
        .boolean()
        .default(false)
        .describe("for servers and long work: no timeout; returns a process_id for read_output"),
    },
    async (input, call) => {
      const workspace = await session.open(input.sandbox_id, call);
      return input.background
        ? commands.startInBackground(workspace, input, call)
        : commands.run(workspace, input, call);
    },
  );

  add(
    "read_output",
    "Get a background command's output so far, and its exit code once it has ended.",
    {
      sandbox_id,
      process_id,
      wait_s: z.number().min(0).max(MAX_WAIT_S).default(0).describe("wait this long for its end"),
    },
    async (input, call) => {
      const { id } = await session.open(input.sandbox_id, call);
      return commands.readOutput(id, input.process_id, input.wait_s, call);
    },
  );

  add(
    "stop_command",
    "Send a signal to a background command and its children, and wait briefly for its end.",
    { sandbox_id, process_id, signal: z.enum(["SIGTERM", "SIGINT", "SIGKILL"]).default("SIGTERM") },
    async (input, call) =>
      commands.stop(
        (await session.open(input.sandbox_id, call)).id,
        input.process_id,
        input.signal,
      ),
  );

  add(
    "read_file",
    `Read up to ${MAX_READ_BYTES} bytes of a file. If there are more, the result has next_offset. A PNG, JPEG, GIF or WebP file also comes whole, as a picture.`,
    { sandbox_id, path, offset: z.number().int().nonnegative().default(0) },
    async (input, call) => files.read(await session.open(input.sandbox_id, call), input, call),
  );

  add(
    "write_file",
    "Create or replace a file, and the folders above it.",
    { sandbox_id, path, content: z.string(), encoding },
    async (input, call) => {
      const bytes = decode("content", input.content, input.encoding);
      return files.write(await session.open(input.sandbox_id, call), input.path, bytes, call);
    },
  );

  add(
    "edit_file",
    "Replace old_text in a file, where it must occur exactly once. The file keeps its line ends.",
    {
      sandbox_id,
      path,
      old_text: z.string().min(1),
      new_text: z.string(),
      replace_all: z.boolean().default(false).describe("replace every occurrence"),
      encoding: encoding.describe("of both texts; base64 for a file that is not UTF-8"),
    },
    async (input, call) => {
      const edit = {
        before: decode("old_text", input.old_text, input.encoding),
        after: decode("new_text", input.new_text, input.encoding),
        isText: input.encoding === "utf8",
        replacesAll: input.replace_all,
      };
      return files.edit(await session.open(input.sandbox_id, call), input.path, edit, call);
    },
  );

  add(
    "get_port_url",
    "Get a URL for a TCP port of the sandbox. It works on this machine, while this server runs.",
    { sandbox_id, port: z.number().int().min(1).max(65_535) },
    async (input, call) => ({
      url: await ports.forward((await session.open(input.sandbox_id, call)).id, input.port),
    }),
  );

  if (mayWrite(offer))
    add(
      "snapshot_sandbox",
      "Save the sandbox's memory and disk. create_sandbox takes the snapshot_id as its image.",
      { sandbox_id, keep },
      (input, call) => session.snapshot(input.sandbox_id, call, input.keep),
    );

  add(
    "fork_sandbox",
    "Start copies of the sandbox, with its files and running processes. The user's own folders are shared, not copied.",
    { sandbox_id, count: z.number().int().min(1).max(MAX_FORKS).default(1) },
    (input, call) => session.fork(input.sandbox_id, input.count, call),
  );

  add("delete_sandbox", "Delete the sandbox with its files.", { sandbox_id }, async (input) => {
    await session.delete(input.sandbox_id);
    return { deleted: true };
  });
}
