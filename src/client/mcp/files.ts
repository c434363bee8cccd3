/** Reads, writes and edits files for an agent. */
import { isUtf8 } from "node:buffer";
import { Readable } from "node:stream";
import { AppError, KeyedLock } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import { PendingWork } from "./pending-work.ts";
import { type Edit, applyEdit, MAX_EDITED_BYTES } from "./text-edit.ts";
import type { ToolCall } from "./tool-call.ts";
import type { Workspace } from "./workspace.ts";

export const MAX_READ_BYTES = 32_768;
/** As base64, this stays below the 5 MB that models take. */
const MAX_PICTURE_BYTES = 3 * 1_048_576;
/** A program must ask for the rest of a larger picture anyway, and a model needs none of it. */
const PICTURE_HEAD_BYTES = 48;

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
  readonly #client: Client;
  /** Not by path: agents send several edits at once, and a file has many paths. */
  readonly #lock = new KeyedLock();
  readonly #changes = new PendingWork();

  constructor(client: Client) {
    this.#client = client;
  }

  async read(workspace: Workspace, wanted: { path: string; offset: number }, call: ToolCall) {
    const { offset } = wanted;
    const path = await workspace.resolve(wanted.path);
    // Agents send a read together with the writes whose result they want to see.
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
      await this.#upload(workspace.id, { path: resolved, user }, bytes, signal);
      return { size_bytes: bytes.length };
    });
  }

  /** The file keeps its owner, its mode and its links, as with every upload. */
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
      await this.#upload(id, { path }, bytes, signal);
      return { replacements: count, size_bytes: bytes.length };
    });
  }

  /** Resolves when no write is under way. */
  finishChanges = (): Promise<unknown> => this.#changes.settled();

  #change<T>(workspace: Workspace, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return this.#changes.add(this.#lock.run(toLockKey(workspace), work, { signal }));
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

  /** Once begun, it is not cancelled, so that the next change sees its result. */
  async #upload(
    id: string,
    query: { path: string; user?: string | undefined },
    bytes: Buffer,
    signal: AbortSignal,
  ): Promise<void> {
    signal.throwIfAborted();
    await this.#client.call("PUT /v1/sandboxes/{id}/files", {
      params: { id },
      query,
      headers: { "content-type": "application/octet-stream" },
      stream: Readable.from([bytes]),
    });
  }
}
