/** Reads, writes and edits files for an agent. */
import { isUtf8 } from "node:buffer";
import { randomBytes } from "node:crypto";
import { mkdir, writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { Readable } from "node:stream";
import { AppError, KeyedLock, errorText, isAppError } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { toStatePath } from "../api/state-folder.ts";
import { NEVER_ABORTED } from "../sandboxes/process-stream.ts";
import { PendingWork } from "./pending-work.ts";
import { type Edit, applyEdit } from "./text-edit.ts";
import type { ToolCall } from "./tool-call.ts";
import type { Workspace } from "./workspace.ts";

export const MAX_READ_BYTES = 32_768;
/** As base64, this stays below the 5 MB that models take. */
const MAX_PICTURE_BYTES = 3 * 1_048_576;
/** A program must ask for the rest of a larger picture anyway, and a model needs none of it. */
const PICTURE_HEAD_BYTES = 48;
const MAX_EDITED_BYTES = 16 * 1_048_576;

/** The formats that models read, by the first bytes in hexadecimal. */
const PICTURE_TYPES = [
  ["image/png", /^89504e470d0a1a0a/],
  ["image/jpeg", /^ffd8ff/],
  ["image/gif", /^474946383[79]61/],
  ["image/webp", /^52494646.{8}57454250/],
] as const;

const isText = (bytes: Buffer): boolean => isUtf8(bytes) && !bytes.includes(0);

function findPictureType(bytes: Buffer): string | undefined {
  const head = bytes.toString("hex", 0, 12);
  const [type] = PICTURE_TYPES.find(([, pattern]) => pattern.test(head)) ?? [];
  return isText(bytes) ? undefined : type;
}

function describePart(read: Buffer, offset: number, maxBytes: number, mayBeText: boolean) {
  // The limit may fall into a character.
  const text = (mayBeText ? [0, 1, 2, 3] : [])
    .map((less) => read.subarray(0, maxBytes - less))
    .find(isText);
  const bytes = text ?? read.subarray(0, maxBytes);
  const encoding = text === undefined ? "base64" : "utf8";
  return {
    content: bytes.toString(encoding),
    encoding,
    ...(bytes.length < read.length && { next_offset: offset + bytes.length }),
  };
}

/** Sandboxes with the user's folders share one key, which is no sandbox's id. */
const toLockKey = ({ id, hasWritableFolder }: Workspace): string => (hasWritableFolder ? "/" : id);

export class AgentFiles {
  readonly #io: CliIo;
  readonly #client: Client;
  /** Not by path: agents send several edits at once, and a file has many paths. */
  readonly #lock = new KeyedLock();
  readonly #changes = new PendingWork();

  constructor(io: CliIo, client: Client) {
    this.#io = io;
    this.#client = client;
  }

  async read(workspace: Workspace, wanted: { path: string; offset: number }, call: ToolCall) {
    const { offset } = wanted;
    const path = await workspace.resolve(wanted.path);
    // A file that is being written is empty for a moment.
    await this.#lock.run(toLockKey(workspace), () => Promise.resolve(), { signal: call.signal });
    const findType = (first: Buffer) => (offset === 0 ? findPictureType(first) : undefined);
    const read = await this.#download(workspace.id, path, call.signal, {
      offset,
      findLimit: (first) => (findType(first) ? MAX_PICTURE_BYTES : MAX_READ_BYTES),
    });
    const mimeType = findType(read);
    if (mimeType === undefined) return describePart(read, offset, MAX_READ_BYTES, true);
    call.attach(
      read.length > MAX_PICTURE_BYTES
        ? { type: "text", text: `To see this picture, reduce it to ${MAX_PICTURE_BYTES} bytes.` }
        : { type: "image", mimeType, data: read.toString("base64") },
    );
    const maxBytes = read.length > MAX_READ_BYTES ? PICTURE_HEAD_BYTES : MAX_READ_BYTES;
    return describePart(read, offset, maxBytes, false);
  }

  write(workspace: Workspace, path: string, bytes: Buffer, { signal }: ToolCall) {
    return this.#change(workspace, signal, async () => {
      const [resolved, user] = await Promise.all([workspace.resolve(path), workspace.findUser()]);
      const original = await this.#readReplaced(workspace.id, resolved, signal);
      await this.#replace(workspace, resolved, { bytes, original, user }, signal);
      return { size_bytes: bytes.length };
    });
  }

  /** Writes into the same file, which therefore keeps its owner, its mode and its links. */
  edit(workspace: Workspace, typed: string, edit: Edit, { signal }: ToolCall) {
    const { id } = workspace;
    return this.#change(workspace, signal, async () => {
      const path = await workspace.resolve(typed);
      const original = await this.#download(id, path, signal, {
        findLimit: () => MAX_EDITED_BYTES,
      });
      if (original.length > MAX_EDITED_BYTES) {
        const text = `${path} has more than ${MAX_EDITED_BYTES} bytes: change it with a command`;
        throw new AppError("invalid_request", text);
      }
      const { bytes, count } = applyEdit(original, edit);
      await this.#replace(workspace, path, { bytes, original }, signal);
      return { replacements: count, size_bytes: bytes.length };
    });
  }

  /** Resolves when no file is half written. */
  finishChanges = (): Promise<unknown> => this.#changes.settled();

  #change<T>(workspace: Workspace, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return this.#changes.add(this.#lock.run(toLockKey(workspace), work, { signal }));
  }

  /** Returns undefined unless the path has a regular file that is small enough to write back. */
  async #readReplaced(id: string, path: string, signal: AbortSignal): Promise<Buffer | undefined> {
    try {
      const { type, size_bytes } = await this.#client.call("GET /v1/sandboxes/{id}/files/info", {
        params: { id },
        query: { path },
        signal,
      });
      // The kernel's files have the size 0, and reading them may never end.
      if (type !== "file" || size_bytes === 0 || size_bytes > MAX_EDITED_BYTES) return undefined;
      const bytes = await this.#download(id, path, signal, { findLimit: () => MAX_EDITED_BYTES });
      // The size of a link is not that of its target.
      return bytes.length > MAX_EDITED_BYTES ? undefined : bytes;
    } catch (error) {
      if (isAppError(error, "file_not_found") || isAppError(error, "file_failed")) return undefined;
      throw error;
    }
  }

  /** A write begins by emptying the file, so a failure must bring the original back. */
  async #replace(
    workspace: Workspace,
    path: string,
    {
      bytes,
      original,
      user,
    }: { bytes: Buffer; original: Buffer | undefined; user?: string | undefined },
    signal: AbortSignal,
  ): Promise<void> {
    signal.throwIfAborted();
    try {
      await this.#upload(workspace.id, path, bytes, user);
    } catch (cause) {
      if (original === undefined) throw cause;
      const outcome = await this.#restore(workspace, path, original);
      throw new AppError("file_failed", `${errorText(cause)}; ${outcome}`);
    }
  }

  /** On a full disk, the earlier content still fits. */
  async #restore({ id, hasWritableFolder }: Workspace, path: string, original: Buffer) {
    try {
      const findLimit = () => original.length;
      const now = await this.#download(id, path, NEVER_ABORTED, { findLimit });
      if (!now.equals(original)) await this.#upload(id, path, original);
      return "the file is as before";
    } catch {
      const copy = hasWritableFolder && (await this.#save(path, original).catch(() => undefined));
      if (!copy) return "the file may be incomplete";
      // The agent may have ended with the daemon.
      this.#io.err(`warning: a write has failed; the file's earlier content is in ${copy}\n`);
      return `the file may be incomplete, and its earlier content is in ${copy} on the user's machine`;
    }
  }

  /** The file may be the user's only copy. @returns the copy's path on this machine */
  async #save(path: string, bytes: Buffer): Promise<string> {
    const folder = toStatePath(this.#io, "mcp-originals");
    await mkdir(folder, { recursive: true });
    const name = posix
      .basename(path)
      .replaceAll(/[^\w.-]/g, "_")
      .slice(-100);
    const copy = join(folder, `${randomBytes(4).toString("hex")}-${name}`);
    await writeFile(copy, bytes, { flag: "wx", mode: 0o600, flush: true });
    return copy;
  }

  /** Stops reading when it has more than the limit, which may depend on the first bytes. */
  async #download(
    id: string,
    path: string,
    signal: AbortSignal,
    { offset = 0, findLimit }: { offset?: number; findLimit: (first: Buffer) => number },
  ): Promise<Buffer> {
    const parts: Buffer[] = [];
    let position = 0;
    let limit: number | undefined;
    for await (const part of (await this.#client.stream("GET /v1/sandboxes/{id}/files", {
      params: { id },
      query: { path },
      signal,
    })) as AsyncIterable<Buffer>) {
      if (position + part.length > offset)
        parts.push(part.subarray(Math.max(0, offset - position)));
      position += part.length;
      if (position <= offset + MAX_READ_BYTES) continue;
      limit ??= findLimit(Buffer.concat(parts));
      if (position > offset + limit) break;
    }
    return Buffer.concat(parts);
  }

  /** Is never cancelled, which would leave a part of the file. @param user owns what is new */
  async #upload(id: string, path: string, bytes: Buffer, user?: string): Promise<void> {
    await this.#client.call("PUT /v1/sandboxes/{id}/files", {
      params: { id },
      query: { path, user },
      headers: { "content-type": "application/octet-stream" },
      stream: Readable.from([bytes]),
    });
  }
}
