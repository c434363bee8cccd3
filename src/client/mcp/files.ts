/** Reads, writes and edits files for an agent. */
import { isUtf8 } from "node:buffer";
import { Readable } from "node:stream";
import { isDeepStrictEqual } from "node:util";
import { AppError, KeyedLock, errorText, isAppError, toErrorCode } from "../../domain/index.ts";
import type { Client } from "../api/client.ts";
import type { CliIo } from "../api/io.ts";
import { plain } from "../api/plain-text.ts";
import { NEVER_ABORTED } from "../sandboxes/processes/remote-process.ts";
import { PendingWork } from "./pending-work.ts";
import { type Edit, applyEdit } from "./text-edit.ts";
import type { ToolCall } from "./tool-call.ts";
import {
  type UnfinishedWrite,
  UnfinishedWrites,
  type WriteContents,
  toOriginalPath,
} from "./unfinished-writes.ts";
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

const isPartOf = (whole: Buffer | undefined, part: Buffer): boolean =>
  whole?.subarray(0, part.length).equals(part) === true;

const reaches = (workspace: Workspace, { sandbox_id, path, folder }: UnfinishedWrite): boolean =>
  sandbox_id === workspace.id ||
  (folder !== undefined && isDeepStrictEqual(workspace.findFolder(path), folder));

interface Replacement extends WriteContents {
  readonly user?: string | undefined;
  /** A device or a file of the kernel, which a repair could neither read nor write again. */
  readonly isSpecial?: boolean;
}

export class AgentFiles {
  readonly #io: CliIo;
  readonly #client: Client;
  /** Not by path: agents send several edits at once, and a file has many paths. */
  readonly #lock = new KeyedLock();
  readonly #changes = new PendingWork();
  readonly #unfinished: UnfinishedWrites;

  constructor(io: CliIo, client: Client) {
    this.#io = io;
    this.#client = client;
    this.#unfinished = new UnfinishedWrites(io);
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
      const replaced = await this.#readReplaced(workspace.id, resolved, signal);
      await this.#replace(workspace, resolved, { bytes, ...replaced, user }, signal);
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

  /** Repairs the files that an interrupted write has left, and that the sandbox reaches. */
  async repair(workspace: Workspace, call: ToolCall): Promise<void> {
    const list = async () =>
      (await this.#unfinished.listAbandoned()).filter((one) => reaches(workspace, one));
    if ((await list()).length === 0) return;
    await this.#change(workspace, call.signal, async () => {
      for (const write of await list()) {
        const outcome = await this.#repair(workspace.id, write).catch(
          (error: unknown) => `it may be incomplete, and was not repaired: ${errorText(error)}`,
        );
        if (outcome === undefined) continue;
        const text = `a write of ${write.path} was interrupted: ${outcome}`;
        call.attach({ type: "text", text });
        this.#io.err(`warning: ${plain(text)}\n`);
      }
    });
  }

  /** The user may not start an agent with that folder again. */
  async warnOfUnfinished(): Promise<void> {
    for (const write of await this.#unfinished.listAbandoned()) {
      if (!write.may_be_users) continue;
      const { path, folder } = write;
      const file = folder === undefined ? path : folder.source + path.slice(folder.path.length);
      const copy = write.has_original ? `; its earlier content is in ${toOriginalPath(write)}` : "";
      this.#io.err(`warning: a write of ${plain(file)} was interrupted${copy}\n`);
    }
  }

  /** Resolves when no file is half written. */
  finishChanges = (): Promise<unknown> => this.#changes.settled();

  #change<T>(workspace: Workspace, signal: AbortSignal, work: () => Promise<T>): Promise<T> {
    return this.#changes.add(this.#lock.run(toLockKey(workspace), work, { signal }));
  }

  /**
   * Has no `original` unless the path has a regular file that is small enough to write back.
   * @throws AppError file_failed if that file cannot be read
   */
  async #readReplaced(id: string, path: string, signal: AbortSignal) {
    try {
      const { type, size_bytes } = await this.#client.call("GET /v1/sandboxes/{id}/files/info", {
        params: { id },
        query: { path },
        signal,
      });
      const isSpecial = type !== "file" || /^\/(proc|sys)\//.test(path);
      // The kernel's files have the size 0, and reading them may never end.
      if (type !== "file" || size_bytes === 0 || size_bytes > MAX_EDITED_BYTES)
        return { original: undefined, isSpecial };
      const bytes = await this.#download(id, path, signal, { findLimit: () => MAX_EDITED_BYTES });
      // The size of a link is not that of its target.
      return { original: bytes.length > MAX_EDITED_BYTES ? undefined : bytes, isSpecial };
    } catch (error) {
      if (isAppError(error, "file_not_found")) return { original: undefined };
      if (!isAppError(error, "file_failed")) throw error;
      const why = "it cannot be read, so that a failed write could not be undone";
      throw new AppError("file_failed", `${path} was not written: ${why}`, { cause: error });
    }
  }

  /** A write begins by emptying the file, so a failure must bring the original back. */
  async #replace(
    workspace: Workspace,
    path: string,
    replacement: Replacement,
    signal: AbortSignal,
  ): Promise<void> {
    const { bytes, original, user } = replacement;
    signal.throwIfAborted();
    const write = await this.#note(workspace, path, replacement);
    let isKept = false;
    try {
      await this.#upload(workspace.id, path, bytes, user);
    } catch (cause) {
      if (original === undefined) {
        if (replacement.isSpecial === true) throw cause;
        const text = `${errorText(cause)}; the file may be incomplete`;
        throw new AppError(toErrorCode(cause), text, isAppError(cause) ? { meta: cause.meta } : {});
      }
      const isRestored = await this.#restore(workspace.id, path, original);
      isKept = !isRestored;
      const outcome = isRestored ? "the file is as before" : this.#reportDamage(write);
      throw new AppError("file_failed", `${errorText(cause)}; ${outcome}`);
    } finally {
      if (write !== undefined && isKept) this.#unfinished.abandon(write);
      else if (write !== undefined) await this.#unfinished.remove(write);
    }
  }

  /** @throws AppError file_failed if the file may be the user's only copy, and none can be kept */
  async #note(workspace: Workspace, path: string, replacement: Replacement) {
    const { isSpecial, original, user } = replacement;
    const { id: sandbox_id, hasWritableFolder: may_be_users } = workspace;
    if (isSpecial === true) return undefined;
    const target = { sandbox_id, path, user, folder: workspace.findFolder(path), may_be_users };
    return this.#unfinished.begin(target, replacement).catch((cause: unknown) => {
      if (!may_be_users || original === undefined) return undefined;
      const why = "its earlier content cannot be kept in the user's state folder (XDG_STATE_HOME)";
      throw new AppError("file_failed", `${path} was not written: ${why}`, { cause });
    });
  }

  /** On a full disk, the earlier content still fits. @returns whether the file has it */
  async #restore(id: string, path: string, original: Buffer): Promise<boolean> {
    try {
      const findLimit = () => original.length;
      const now = await this.#download(id, path, NEVER_ABORTED, { findLimit });
      if (!now.equals(original)) await this.#upload(id, path, original);
      return true;
    } catch {
      return false;
    }
  }

  #reportDamage(write: UnfinishedWrite | undefined): string {
    if (write === undefined) return "the file may be incomplete";
    const copy = toOriginalPath(write);
    // The agent may have ended with the daemon.
    this.#io.err(`warning: a write has failed; the file's earlier content is in ${copy}\n`);
    return `the file may be incomplete, and its earlier content is in ${copy} on the user's machine`;
  }

  /** @returns what has become of the file, or undefined if nothing was wrong with it */
  async #repair(id: string, write: UnfinishedWrite): Promise<string | undefined> {
    const { bytes, original } = await this.#unfinished.readContents(write);
    const findLimit = () => Math.max(bytes.length, original?.length ?? 0);
    const now = await this.#download(id, write.path, NEVER_ABORTED, { findLimit }).catch(
      (error: unknown) => {
        if (!isAppError(error, "file_not_found")) throw error;
      },
    );
    const isWhole = now !== undefined && [bytes, original].some((one) => one?.equals(now));
    const isCut =
      now !== undefined && !isWhole && [bytes, original].some((one) => isPartOf(one, now));
    if (isCut) await this.#upload(id, write.path, original ?? bytes, write.user);
    const keepsOriginal = !isWhole && !isCut && original !== undefined;
    await this.#unfinished.remove(write, { keepsOriginal });
    if (isCut) return original === undefined ? "it is complete now" : "it is as before that write";
    if (!keepsOriginal) return undefined;
    return `it was changed since, and its earlier content is in ${toOriginalPath(write)} on the user's machine`;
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
