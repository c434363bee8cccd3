/** `sandbox cp`: files and folders between this machine and sandboxes, like docker cp. */
import { existsSync, type Stats } from "node:fs";
import { open as openFile, stat } from "node:fs/promises";
import { basename, dirname, join, posix, resolve } from "node:path";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import type { Command } from "commander";
import { AppError, isAppError } from "../../../domain/core.ts";
import type { Client } from "../../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { expandId } from "../../../client/api/id-prefix.ts";
import type { CliIo } from "../../../client/api/io.ts";
import { unpackDownload } from "../../../client/sandboxes/unpacking.ts";
import { writeFailure } from "../kit/output-file.ts";
import { makeFolders } from "../../../storage/durable.ts";
import { runTar } from "../../../system/tar-program.ts";
import type { SandboxFile } from "../../../client/api/schema.ts";
import type { QueryOf } from "../../../client/api/route-types.ts";

const BYTES = { "content-type": "application/octet-stream" };
/** As many as Linux follows. */
const MAX_LINKS = 40;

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
  readonly id: string;
  readonly path: string;
}

/** Undefined for a path on this machine. A local path with a colon can be written as `./a:b`. */
async function parseSandboxPath(client: Client, text: string): Promise<SandboxPath | undefined> {
  const [, id, path] = /^([A-Za-z0-9][\w.-]*(?:@[\w.-]+)?):(.*)$/s.exec(text) ?? [];
  if (id === undefined || path === undefined) return undefined;
  // Earlier releases had no such names, and took `Log_1:2` and an existing `A:/b` for local paths.
  if (/^[^@]*[A-Z_.]/.test(id) && (!path.startsWith("/") || existsSync(`${id}:`))) return undefined;
  if (path.startsWith("/")) {
    return { id: await expandId(client, "sandbox", id), path };
  }
  throw new AppError("invalid_request", `${text}: the path in the sandbox must begin with /`);
}

/** Undefined when there is no such file. */
async function fetchFileInfo(
  client: Client,
  { id, path }: SandboxPath,
): Promise<SandboxFile | undefined> {
  try {
    return await client.call("GET /v1/sandboxes/{id}/files/info", {
      params: { id },
      query: { path },
    });
  } catch (error) {
    if (isAppError(error, "file_not_found")) return undefined;
    throw error;
  }
}

const put = (
  client: Client,
  { id, path }: SandboxPath,
  stream: Readable,
  more: Omit<QueryOf<"PUT /v1/sandboxes/{id}/files">, "path"> = {},
): Promise<unknown> =>
  client.call("PUT /v1/sandboxes/{id}/files", {
    params: { id },
    query: { path, ...more },
    stream,
    headers: BYTES,
    silenceMs: 0,
  });

async function sendFile(
  client: Client,
  { local, found }: { readonly local: string; readonly found: Stats },
  to: SandboxPath,
): Promise<unknown> {
  // The request empties the sandbox's file, so an unreadable source must fail earlier.
  const file = await openFile(local).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${local} cannot be read`, { cause });
  });
  // The mode of a pipe, such as /dev/stdin, says nothing about its content.
  if (!found.isFile()) return put(client, to, file.createReadStream());
  const mode = (found.mode & 0o7777).toString(8).padStart(4, "0");
  return put(client, to, file.createReadStream(), { mode });
}

/** Sets the mode before the content arrives, which may be a secret. Devices keep their modes. */
async function saveFile(content: Readable, path: string, mode: number | undefined): Promise<void> {
  const file = await openFile(path, "w", mode);
  try {
    if (mode !== undefined && (await file.stat()).isFile()) {
      await file.chmod(mode).catch((error: unknown) => {
        const { code } = error as NodeJS.ErrnoException;
        // The file is another user's, or its file system has no modes.
        if (code !== "EPERM" && code !== "ENOTSUP") throw error;
      });
    }
    await pipeline(content, file.createWriteStream());
  } finally {
    await file.close();
  }
}

async function send(io: CliIo, client: Client, source: string, to: SandboxPath): Promise<void> {
  if (source === "-") {
    await put(client, to, Readable.from(io.stdin()), { archive: true });
    return;
  }
  const local = resolve(source);
  const found = await stat(local).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${source} cannot be read`, { cause });
  });
  const isInto = (await fetchFileInfo(client, to))?.type === "folder" || to.path.endsWith("/");
  if (!found.isDirectory()) {
    const path = isInto ? posix.join(to.path, basename(local)) : to.path;
    await sendFile(client, { local, found }, { ...to, path });
    return;
  }
  // The tar of macOS takes @NAME for an archive.
  const name = basename(local).replace(/^@/, "./@");
  const args = isInto ? ["-C", dirname(local), "--", name] : ["-C", local, "."];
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
  const { id, path } = from;
  const open = (archive: boolean, source = path) =>
    client.stream("GET /v1/sandboxes/{id}/files", {
      params: { id },
      query: { path: source, archive: archive || undefined },
      silenceMs: 0,
    });
  if (target === "-") {
    for await (const bytes of await open(true)) await io.write(bytes as Uint8Array);
    return;
  }
  const local = resolve(target);
  const isInto = await stat(local).then(
    (found) => found.isDirectory(),
    () => target.endsWith("/"),
  );
  const found = await fetchFileInfo(client, from);
  if (found?.type !== "folder") {
    const to = isInto ? join(local, posix.basename(path)) : local;
    // A link itself always has the mode 777, and a guest must not create set-user-ID programs here.
    const mode = found?.target === undefined ? found?.mode : found.target_mode;
    await saveFile(await open(false), to, mode && mode & 0o777).catch((error: unknown) => {
      throw writeFailure(to, error);
    });
    return;
  }
  await makeFolders(local);
  const archive = await open(true, isInto ? path : await followLinks(client, from));
  const { skipped } = await unpackDownload(archive, local, {
    isFolder: true,
    name: isInto ? posix.basename(posix.resolve(path)) : undefined,
    maxBytes: Infinity,
    isLikeTar: true,
  }).catch((error: unknown) => {
    throw writeFailure(local, error);
  });
  for (const name of skipped)
    io.err(`warning: the special file ${JSON.stringify(name)} was not copied\n`);
}

/** The archive of a link to a folder would have only the link. */
async function followLinks(client: Client, { id, path }: SandboxPath): Promise<string> {
  let current = posix.resolve(path);
  for (let links = 0; links < MAX_LINKS; links++) {
    const target = (await fetchFileInfo(client, { id, path: current }))?.target;
    if (target === undefined) break;
    current = posix.resolve(posix.dirname(current), target);
  }
  return current;
}
