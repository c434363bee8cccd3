/** `sandbox cp`: files and folders between this machine and sandboxes, like docker cp. */
import { existsSync, type Stats } from "node:fs";
import { type FileHandle, lstat, open as openFile, stat } from "node:fs/promises";
import { basename, dirname, posix, resolve } from "node:path";
import { Readable } from "node:stream";
import type { Command } from "commander";
import { AppError, toByteString } from "../../domain/core.ts";
import type { Client } from "../../client/api/client.ts";
import type { CliContext } from "../kit/context.ts";
import { expandId } from "../../client/api/id-prefix.ts";
import type { CliIo } from "../../client/api/io.ts";
import {
  type SandboxPath,
  fetchFileInfo,
  findFileInfo,
  followLinks,
  meansContent,
} from "../../client/sandboxes/file-paths.ts";
import { unpackDownload } from "../../client/sandboxes/unpacking.ts";
import { ARCHIVE_END, paddingFor, tarHeaders } from "../../formats/tar/tar-writer.ts";
import { writeFailure } from "../kit/output-file.ts";
import { makeFolders } from "../../system/durable.ts";
import { runTar } from "../../system/tar-program.ts";
import type { SandboxFile } from "../../client/api/schema.ts";
import type { QueryOf } from "../../client/api/route-types.ts";
import { followLocalLinks, saveFile } from "./saved-file.ts";

const BYTES = { "content-type": "application/octet-stream" };
/** A whole root has hundreds of links that lead out of the copy. */
const MAX_LISTED = 20;

interface CopyFlags {
  readonly archive?: boolean;
  readonly followLink?: boolean;
}

type Copy = CopyFlags & { readonly io: CliIo; readonly client: Client };

export function registerCopy(group: Command, context: CliContext): void {
  group
    .command("cp")
    .description("copy a file or folder to or from a sandbox")
    .argument(
      "<source>",
      "path on this machine, or SANDBOX:PATH; FOLDER/. means the content; - reads a tar archive",
    )
    .argument("<target>", "SANDBOX:PATH, or a path on this machine; - writes a tar archive")
    .option("-a, --archive", "give the copies the owners of their sources")
    .option("-L, --follow-link", "follow a source that is a link also if the target is -")
    .action(async (source: string, target: string, flags: CopyFlags, command: Command) =>
      context.withClient(command, async (client) => {
        const from = await parseSandboxPath(client, source);
        const to = await parseSandboxPath(client, target);
        const copy = { ...flags, io: context.io, client };
        if (from === undefined && to !== undefined) await send(copy, source, to);
        else if (from !== undefined && to === undefined) await receive(copy, from, target);
        else
          throw new AppError(
            "invalid_request",
            "either source or target must be written as SANDBOX:PATH",
          );
      }),
    );
}

/** Undefined for a path on this machine. A local path with a colon can be written as `./a:b`. */
async function parseSandboxPath(client: Client, text: string): Promise<SandboxPath | undefined> {
  const [, id, path] = /^([A-Za-z0-9][\w.-]*(?:@[\w.-]+)?):(.*)$/s.exec(text) ?? [];
  if (id === undefined || path === undefined) return undefined;
  // Such a name is more likely that of a file: `Log_1:2` and an existing `A:/b` are local paths.
  if (/^[^@]*[A-Z_.]/.test(id) && (!path.startsWith("/") || existsSync(`${id}:`))) return undefined;
  if (path.startsWith("/")) {
    return { id: await expandId(client, "sandbox", id), path };
  }
  throw new AppError("invalid_request", `${text}: the path in the sandbox must begin with /`);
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

const notAFolder = (target: string): AppError =>
  new AppError("invalid_request", `${target} is no folder: create the folder, or name a file`);

const folderOverFile = (target: string): AppError =>
  new AppError("invalid_request", `a folder cannot be copied to the file ${target}`);

async function* packFile(file: FileHandle, name: string, found: Stats): AsyncGenerator<Buffer> {
  const { uid, gid, size: sizeBytes } = found;
  yield* tarHeaders({
    kind: "file",
    name: toByteString(name),
    linkName: "",
    deviceMajor: 0,
    deviceMinor: 0,
    mode: found.mode & 0o7777,
    uid,
    gid,
    sizeBytes,
    mtimeSeconds: found.mtimeMs / 1_000,
  });
  const content = file.createReadStream({ end: Math.max(0, sizeBytes - 1) });
  if (sizeBytes === 0) content.destroy();
  else yield* content;
  if (content.bytesRead < sizeBytes)
    throw new AppError("file_failed", `${name} has shrunk while it was read`);
  yield Buffer.concat([paddingFor(sizeBytes), ARCHIVE_END]);
}

async function sendFile(
  { client, archive }: Copy,
  { local, found }: { readonly local: string; readonly found: Stats },
  { isTyped, ...to }: SandboxPath & { readonly isTyped: boolean },
): Promise<unknown> {
  const file = await openFile(local).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${local} cannot be read`, { cause });
  });
  // The mode of a pipe, such as /dev/stdin, says nothing about its content.
  if (!found.isFile()) return put(client, to, file.createReadStream());
  // Only an archive changes an owner, and replaces a link that the user has not named.
  if (archive === true || (!isTyped && (await findFileInfo(client, to))?.target !== undefined)) {
    const path = isTyped ? await followLinks(client, to) : to.path;
    const packed = Readable.from(packFile(file, posix.basename(path), found));
    const query = { archive: true, create: true, owners: archive };
    return put(client, { ...to, path: posix.dirname(path) }, packed, query);
  }
  const mode = (found.mode & 0o7777).toString(8).padStart(4, "0");
  return put(client, to, file.createReadStream(), { mode });
}

async function send(copy: Copy, source: string, to: SandboxPath): Promise<void> {
  const { io, client, archive: owners } = copy;
  if (source === "-") {
    await put(client, to, Readable.from(io.stdin()), { archive: true, owners });
    return;
  }
  const local = resolve(source);
  // As it was typed, so that `FILE/` fails.
  const found = await stat(source).catch((cause: unknown) => {
    throw new AppError("invalid_request", `${source} cannot be read`, { cause });
  });
  const existing = await findFileInfo(client, to);
  const isInto = existing?.type === "folder" && !meansContent(source);
  const inside = { ...to, path: `${to.path.replace(/(?<!\/)\/+$/, "")}/${basename(local)}` };
  if (!found.isDirectory()) {
    if (!isInto && /\/\.?$/.test(to.path)) throw notAFolder(to.path);
    await sendFile(copy, { local, found }, { ...(isInto ? inside : to), isTyped: !isInto });
    return;
  }
  if (existing !== undefined && existing.type !== "folder" && existing.target === undefined)
    throw folderOverFile(to.path);
  // tar would pack only a link that it is given by its name.
  const isByName = isInto && !(await lstat(local)).isSymbolicLink();
  // The tar of macOS takes @NAME for an archive.
  const name = basename(local).replace(/^@/, "./@");
  const args = isByName ? ["-C", dirname(local), "--", name] : ["-C", local, "."];
  const folder = isInto && !isByName ? inside : to;
  const path = existing?.target === undefined ? folder.path : await followLinks(client, folder);
  await runTar(["-c", "-f", "-", ...args], ({ output }) =>
    put(client, { ...to, path }, output, { archive: true, create: true, owners }),
  );
}

const open = ({ io, client }: Copy, { id, path }: SandboxPath, archive?: true) =>
  client.stream("GET /v1/sandboxes/{id}/files", {
    params: { id },
    query: { path, archive },
    signal: io.interrupted,
    silenceMs: 0,
  });

/** The archive of a link would have only the link. */
async function openFollowing(copy: Copy, from: SandboxPath) {
  return open(copy, { ...from, path: await followLinks(copy.client, from) }, true);
}

async function printArchive(copy: Copy, from: SandboxPath): Promise<void> {
  const { io, client, followLink } = copy;
  const isContent = meansContent(from.path);
  let archive: AsyncIterable<Uint8Array>;
  if (isContent || from.path.endsWith("/")) {
    const { changeArchive, renameTop } = await import("../../formats/archives.ts");
    const name = isContent ? "." : posix.basename(posix.resolve(from.path)) || ".";
    await fetchFileInfo(client, from);
    archive = changeArchive(await openFollowing(copy, from), renameTop(name));
  } else archive = await (followLink === true ? openFollowing(copy, from) : open(copy, from, true));
  for await (const bytes of archive) await io.write(bytes);
}

interface LocalTarget {
  readonly typed: string;
  readonly path: string;
  readonly found: Stats | undefined;
}

async function receiveFile(copy: Copy, from: SandboxPath, file: SandboxFile, to: LocalTarget) {
  const isInto = to.found?.isDirectory() === true;
  if (!isInto && /\/\.?$/.test(to.typed)) throw notAFolder(to.typed);
  if (!isInto && !existsSync(dirname(to.path))) throw notAFolder(dirname(to.path));
  // A link itself always has the mode 777, and a guest must not create set-user-ID programs here.
  const mode = (file.target === undefined ? file.mode : (file.target_mode ?? 0o644)) & 0o777;
  const isOwn = copy.archive === true;
  const owner =
    isOwn && file.target !== undefined
      ? await fetchFileInfo(copy.client, { ...from, path: await followLinks(copy.client, from) })
      : file;
  const target = { path: to.path, name: isInto ? posix.basename(from.path) : undefined };
  await saveFile(await open(copy, from), target, { mode, owner: isOwn ? owner : undefined });
}

async function receiveFolder(copy: Copy, from: SandboxPath, file: SandboxFile, to: LocalTarget) {
  if (to.found?.isDirectory() === false) throw folderOverFile(to.typed);
  const isContent = to.found === undefined || meansContent(from.path);
  const isPlain = file.target === undefined && !/\/(\.\.?)?$/.test(from.path);
  const archive = await (isPlain ? open(copy, from, true) : openFollowing(copy, from));
  const path = await followLocalLinks(to.path);
  await makeFolders(path);
  const { skipped } = await unpackDownload(archive, path, {
    isFolder: true,
    name: isContent ? undefined : posix.basename(posix.resolve(from.path)),
    maxBytes: Infinity,
    likeDocker: { isTargetNew: to.found === undefined, keepsOwners: copy.archive === true },
  });
  if (skipped.length === 0) return;
  for (const name of skipped.slice(0, MAX_LISTED))
    copy.io.err(`warning: ${JSON.stringify(name)} was not copied\n`);
  const more =
    skipped.length > MAX_LISTED ? `${skipped.length - MAX_LISTED} more were not copied: ` : "";
  copy.io.err(
    `warning: ${more}cp leaves out special files, and links that lead out of the folder; the target - gives an archive with everything\n`,
  );
}

async function receive(copy: Copy, from: SandboxPath, typed: string): Promise<void> {
  if (typed === "-") return printArchive(copy, from);
  const path = resolve(typed);
  const found = await stat(path).catch((cause: unknown) => {
    if ((cause as NodeJS.ErrnoException).code === "ENOENT") return undefined;
    throw new AppError("invalid_request", `${typed} cannot be written`, { cause });
  });
  const to = { typed, path, found };
  const file = await fetchFileInfo(copy.client, from);
  const receiveAny = file.type === "folder" ? receiveFolder : receiveFile;
  await receiveAny(copy, from, file, to).catch((error: unknown) => {
    throw writeFailure(path, error);
  });
}
