/** Takes a guest's locks on this machine's files, and lets only one guest map a file for writing. */
import { createHash } from "node:crypto";
import { closeSync } from "node:fs";
import { setImmediate as nextTurn } from "node:timers/promises";
import { FUSE_SESSION, toSessionEnd } from "../../domain/index.ts";
import type { FolderServer } from "./folder-server.ts";
import {
  FuseRequest,
  OPCODE,
  RESPONSE_HEAD_BYTES,
  errnoError,
  pack,
  toErrorResponse,
  toResponse,
} from "./fuse-messages.ts";
import { LockHolder } from "./lock-holder.ts";

const FLUSH = 25;
/** GETLK, SETLK and SETLKW. */
const LOCK_OPCODES = [31, 32, 33];
const READ_WRITE = 2;
/** The end of the response to OPEN and CREATE has the handle and these flags. */
const OPENED = { bytes: 16, flagsAt: 8, uncached: 1 };
const HEAD_BYTES = 40;
const MAX_BODY_BYTES = 48;

type Server = Pick<FolderServer, "respond" | "openPlace">;
type Head = Pick<FuseRequest, "opcode" | "unique" | "nodeId">;

const hasFailed = (response: Buffer): boolean => response.readInt32LE(4) !== 0;

export class FolderLocks {
  readonly #server: Server;
  readonly #key: Buffer;
  readonly #isReadOnly: boolean;
  #holder: LockHolder | undefined;

  /** @param mountName the same for each process that serves this mount of this sandbox */
  constructor(server: Server, mountName: string, isReadOnly: boolean) {
    this.#server = server;
    this.#key = createHash("sha256").update(mountName).digest().subarray(0, FUSE_SESSION.keyBytes);
    this.#isReadOnly = isReadOnly;
  }

  /**
   * As `FolderServer.respond`.
   * @throws Error if the locks are lost, which the guest learns on its next connection
   */
  async respond(message: Uint8Array): Promise<Buffer | undefined> {
    const request = new FuseRequest(message);
    const { opcode, flags } = request;
    const body = request.rest();
    if (opcode === FUSE_SESSION.openOpcode) return this.#openSession(request, body);
    if (this.#holder?.isConnected === false) throw new Error("the holder of the locks has ended");
    if (LOCK_OPCODES.includes(opcode)) return this.#lock(request, body, flags);
    // The agent also sends a close that only waits for the file's earlier changes.
    if (opcode === FLUSH && !(flags & FUSE_SESSION.flags.holdsLocks))
      return toResponse(request.unique, 0);
    // Without a session, the guest keeps its locks to itself.
    if (this.#holder === undefined) return this.#server.respond(message);
    if (opcode === FLUSH) return this.#send(request, body);
    if (opcode === OPCODE.release && flags & FUSE_SESSION.flags.endsClaims)
      await this.#send(request, body);
    if (
      (opcode === OPCODE.read || opcode === OPCODE.write) &&
      flags & FUSE_SESSION.flags.isMapped
    ) {
      const verdict = await this.#sendWithFile(request, body, flags);
      if (hasFailed(verdict)) return verdict;
    }
    const mayMap =
      (opcode === OPCODE.open || opcode === OPCODE.create) && (body[0] ?? 0) & READ_WRITE;
    const response = await this.#server.respond(message);
    if (mayMap && response !== undefined && !hasFailed(response))
      await this.#reserveMapping(request, response);
    return response;
  }

  /** Releases the locks of a guest that has ended. */
  release = async (): Promise<void> => {
    await this.#holder?.send(toSessionEnd(this.#key));
    this.disconnect();
  };

  /** Leaves the locks to the client's next process. */
  disconnect(): void {
    this.#holder?.disconnect();
    this.#holder = undefined;
  }

  async #openSession(request: Head, body: Buffer): Promise<Buffer> {
    if (this.#holder?.isConnected !== true) this.#holder = new LockHolder(this.#isReadOnly);
    const known = Buffer.alloc(FUSE_SESSION.openBytes - HEAD_BYTES);
    body.copy(known);
    this.#key.copy(known);
    const response = await this.#send(request, known);
    if (!hasFailed(response)) return response;
    // This machine cannot run the holder. The folder is still served, and each lock is refused.
    this.disconnect();
    return toResponse(request.unique, 0, known.fill(0));
  }

  async #lock(request: Head, body: Buffer, flags: number): Promise<Buffer> {
    const response = await this.#sendWithFile(request, body, flags);
    // The events of the previous holder's changes are read in between, so their notices come first.
    await nextTurn();
    await nextTurn();
    return response;
  }

  async #reserveMapping({ opcode, unique, nodeId }: Head, response: Buffer): Promise<void> {
    const opened = response.subarray(-OPENED.bytes);
    const file = opcode === OPCODE.open ? nodeId : response.readBigUInt64LE(RESPONSE_HEAD_BYTES);
    if (hasFailed(await this.#sendWithFile({ opcode: OPCODE.open, unique, nodeId: file }, opened)))
      opened.writeUInt32LE(OPENED.uncached, OPENED.flagsAt);
  }

  /** @param body begins with the file's handle */
  async #sendWithFile(request: Head, body: Buffer, flags = 0): Promise<Buffer> {
    try {
      const fd = this.#server.openPlace(request.nodeId, body.readBigUInt64LE());
      return await this.#send(request, body, flags, fd).finally(() => closeSync(fd));
    } catch (error) {
      return toErrorResponse(request.unique, error);
    }
  }

  async #send({ opcode, unique, nodeId }: Head, body: Buffer, flags = 0, fd = -1): Promise<Buffer> {
    const start = body.subarray(0, MAX_BODY_BYTES);
    const head = pack(HEAD_BYTES + start.length, opcode, unique, nodeId, process.pid, fd, 0, flags);
    const response = await this.#holder?.send(Buffer.concat([head, start]));
    return response ?? toErrorResponse(unique, errnoError("ENOLCK"));
  }
}
