/** `sandbox cp`: files and folders between this machine and sandboxes, like docker cp. */
import { spawn } from "node:child_process";
import { createReadStream, createWriteStream } from "node:fs";
import { chmod, stat } from "node:fs/promises";
import { basename, dirname, join, posix, resolve } from "node:path";
import { Readable, type Writable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { Command } from "commander";
import { AppError, isAppError } from "../../../domain/core.ts";
import type { Client } from "../kit/client.ts";
import type { CliContext } from "../kit/context.ts";
import { expandId } from "../kit/id-prefixes.ts";
import type { CliIo } from "../kit/io.ts";
import { writeFailure } from "../kit/output-file.ts";
import { makeFolders } from "../../../storage/durable.ts";

const BYTES = { "content-type": "application/octet-stream" };

export function registerCopy(group: Command, context: CliContext): void {
  group
    .command("cp")
    .description("copy a file or folder to or from a sandbox")
    .argument("<source>", "path on this machine, or SANDBOX:PATH; - reads a tar archive")
    .argument("<target>", "SANDBOX:PATH, or a path on this machine; - writes a tar archive")
    .action(async (source: string, target: string, _flags: unknown, command: Command) =>
      context.withClient(command, async (client) => {
        const from = await parseSandboxPath(client, source);
        const to = await parseSandboxPath(client, target);
        if (from === undefined && to !== undefined) await send(context.io, client, source, to);
        else if (from !== undefined && to === undefined)
          await receive(context.io, client, from, target);
        else
          throw new AppError(
            "invalid_request",
            "either source or target must be written as SANDBOX:PATH",
          );
      }),
    );
}

interface SandboxPath {
  /** URL of the sandbox's files. */
  readonly url: string;
  readonly path: string;
}

/** Undefined for a path on this machine. A local path with a colon can be written as `./a:b`. */
async function parseSandboxPath(client: Client, text: string): Promise<SandboxPath | undefined> {
  const [, id, path] = /^([a-z0-9][a-z0-9-]*(?:@[\w.-]+)?):(.*)$/s.exec(text) ?? [];
  if (id === undefined || path === undefined) return undefined;
  if (path.startsWith("/")) {
    return { url: `/v1/sandboxes/${await expandId(client, "sandbox", id)}/files`, path };
  }
  throw new AppError("invalid_request", `${text}: the path in the sandbox must begin with /`);
}

/** Undefined when there is no such file. */
async function fetchFileType(
  client: Client,
  { url, path }: SandboxPath,
): Promise<string | undefined> {
  try {
    const found = (await client.json(`${url}/info`, { query: { path } })) as { type: string };
    return found.type;
  } catch (error) {
    if (isAppError(error, "file_not_found")) return undefined;
    throw error;
  }
}

const put = (
  client: Client,
  { url, path }: SandboxPath,
  stream: Readable,
  more = {},
): Promise<unknown> =>
  client.json(url, {
    method: "PUT",
    query: { path, ...more },
    stream,
    headers: BYTES,
    silenceMs: 0,
  });

async function send(io: CliIo, client: Client, source: string, to: SandboxPath): Promise<void> {
  if (source === "-") {
    await put(client, to, Readable.from(io.stdin()), { archive: true });
    return;
  }
  const local = resolve(source);
  const found = await stat(local).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${source} cannot be read`, { cause });
  });
  const type = await fetchFileType(client, to);
  const isInto = type === "folder" || to.path.endsWith("/");
  if (!found.isDirectory()) {
    const path = isInto ? posix.join(to.path, basename(local)) : to.path;
    await put(client, { ...to, path }, createReadStream(local));
    return;
  }
  const args = isInto ? ["-C", dirname(local), "--", basename(local)] : ["-C", local, "."];
  await runTar(["-c", "-f", "-", ...args], ({ output }) =>
    put(client, to, output, { archive: true, create: true }),
  );
}

async function receive(
  io: CliIo,
  client: Client,
  from: SandboxPath,
  target: string,
): Promise<void> {
  const { url, path } = from;
  const open = (archive: boolean) =>
    client.open(url, { query: { path, archive: archive || undefined }, silenceMs: 0 });
  if (target === "-") {
    for await (const bytes of await open(true)) await io.write(bytes as Uint8Array);
    return;
  }
  const local = resolve(target);
  const isInto = await stat(local).then(
    (found) => found.isDirectory(),
    () => target.endsWith("/"),
  );
  if ((await fetchFileType(client, from)) !== "folder") {
    const to = isInto ? join(local, posix.basename(path)) : local;
    const { mode } = (await client.json(`${url}/info`, { query: { path } })) as { mode: number };
    await pipeline(await open(false), createWriteStream(to)).catch((error: unknown) => {
      throw writeFailure(to, error);
    });
    await chmod(to, mode & 0o777);
    return;
  }
  await makeFolders(local);
  const args = isInto ? [] : ["--strip-components=1"];
  const archive = await open(true);
  await runTar(["-x", "-f", "-", "-C", local, ...args], ({ input, output }) => {
    output.resume();
    return pipeline(archive, input);
  });
}

interface TarStreams {
  readonly input: Writable;
  readonly output: Readable;
}

/**
 * Uses this machine's tar, which also refuses names that lead out of the target.
 * @throws AppError internal when it cannot be run or fails
 */
async function runTar(
  args: string[],
  use: (streams: TarStreams) => Promise<unknown>,
): Promise<void> {
  const child = spawn("tar", args, { stdio: ["pipe", "pipe", "inherit"] });
  const done = new Promise<void>((resolve, reject) => {
    child.once("error", (cause) =>
      reject(new AppError("internal", "the program tar cannot be run", { cause })),
    );
    child.once("close", (code) => {
      if (code === 0) resolve();
      else reject(new AppError("internal", `tar exited with code ${code}`));
    });
  });
  done.catch(() => undefined);
  await use({ input: child.stdin, output: child.stdout });
  await done;
}
