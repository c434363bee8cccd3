/**
 * Confines a served mount to its volume's subpath. A node of a volume is a file handle, which root
 * in the guest could forge, or take from another mount. So a request passes only with nodes that the
 * guest has found below the subpath, has open, or that a search finds there. The volume's root shows only the
 * subpath, under any name.
 */
import { constants } from "node:os";
import { FUSE_SESSION } from "../../../domain/index.ts";
import type { Channel } from "./mount-relay.ts";
import { FILL_PREFIX } from "./volume-fill.ts";
import {
  type Ask,
  FuseError,
  OPCODE,
  ROOT_NODE,
  findParent,
  packName,
  resolveSubpath,
} from "./volume-paths.ts";

const REQUEST = { bytes: 40, opcodeAt: 4, idAt: 8, nodeAt: 16 };
const RESPONSE = { bytes: 16, errorAt: 4, idAt: 8 };
const [GETATTR, OPEN, WRITE, STATFS, RELEASE, CREATE] = [3, 14, 16, 17, 18, 35];
/** These, with RELEASEDIR, reach only the mount's own session. */
const WITHOUT_FILE = [FUSE_SESSION.openOpcode, FUSE_SESSION.destroyOpcode, RELEASE, 29];
/** The bodies of RENAME, LINK and RENAME2 begin with a node. */
const WITH_SECOND_NODE = [12, 13, 45];
/** LOOKUP, SYMLINK, MKNOD, MKDIR, LINK and CREATE. */
const GIVING_NODE = [OPCODE.lookup, 6, 8, 9, 13, CREATE];
/** As in session-protocol.h. With `knowsNode`, the server would name any folder's path. */
const FLAGS = { pending: 0x3ff, knowsNode: 0x8000 };
/** No file has this node, so the server refuses the request in its turn. */
const NO_NODE = 0n;
const MAX_NODES = 50_000;
const MAX_SEARCH_HINTS = 8;

/** Forgets the nodes that were not used for the longest time. */
class RecentNodes {
  #newer = new Set<bigint>();
  #older = new Set<bigint>();

  add(node: bigint): void {
    if (this.#newer.add(node).size >= MAX_NODES)
      [this.#older, this.#newer] = [this.#newer, new Set()];
  }

  has(node: bigint): boolean {
    if (this.#older.delete(node)) this.add(node);
    return this.#newer.has(node) || this.#older.has(node);
  }
}

/** Returns a request with the id and the count of pending requests of the guest's request. */
function deriveRequest(request: Buffer, opcode: number, node: bigint, body: Buffer): Buffer {
  const derived = Buffer.concat([Buffer.alloc(REQUEST.bytes), body]);
  derived.writeUInt32LE(opcode, derived.writeUInt32LE(derived.length));
  request.copy(derived, REQUEST.idAt, REQUEST.idAt, REQUEST.nodeAt);
  derived.writeBigUInt64LE(node, REQUEST.nodeAt);
  const { flagsAt } = FUSE_SESSION;
  derived.writeUInt16LE(request.readUInt16LE(flagsAt) & FLAGS.pending, flagsAt);
  return derived;
}

export class SubpathGuard {
  readonly #subpath: string;
  readonly #allowed = new RecentNodes();
  readonly #refused = new RecentNodes();
  /** The number of open handles. No search would find a file that was deleted while it is open. */
  readonly #opened = new Map<bigint, number>();
  /** The mount keeps this node when another sandbox renames the subpath. */
  #top: bigint | undefined;
  /** The folders in which the last searches have ended. A program's files tend to lie together. */
  #hints: readonly bigint[] = [];

  constructor(subpath: string) {
    this.#subpath = subpath;
  }

  /**
   * Requests keep their order, also behind a search.
   * @param onProgress called at each response to a request of the guard itself
   */
  confine(channel: Channel, onProgress: () => void): Channel {
    /** By id. A listener returns the response that the guest gets, if any. */
    const listeners = new Map<bigint, (response: Buffer) => Buffer | undefined>();
    const exchange = (request: Buffer, listener: (response: Buffer) => Buffer | undefined) => {
      listeners.set(request.readBigUInt64LE(REQUEST.idAt), listener);
      return channel.send(request);
    };
    const pass = async (request: Buffer): Promise<void> => {
      // If the channel ends meanwhile, nothing refers to this promise any more.
      const ask: Ask = (...own) =>
        new Promise((resolve, reject) => {
          void exchange(deriveRequest(request, ...own), (response) => {
            onProgress();
            const errno = -response.readInt32LE(RESPONSE.errorAt);
            if (errno === 0) resolve(response.subarray(RESPONSE.bytes));
            else reject(new FuseError(errno));
            return undefined;
          });
        });
      try {
        const checked = await this.#check(request, ask);
        await exchange(checked, (response) => this.#note(checked, response));
      } catch (error) {
        if (!(error instanceof FuseError)) return channel.close();
        await exchange(deriveRequest(request, GETATTR, NO_NODE, Buffer.alloc(0)), (response) => {
          response.writeInt32LE(-error.errno, RESPONSE.errorAt);
          return response;
        });
      }
    };
    async function* readResponses() {
      for await (const message of channel.messages) {
        const response = Buffer.from(message);
        const id = response.length < RESPONSE.bytes ? 0n : response.readBigUInt64LE(RESPONSE.idAt);
        const listener = response.length < RESPONSE.bytes ? undefined : listeners.get(id);
        listeners.delete(id);
        const passed = listener === undefined ? response : listener(response);
        if (passed !== undefined) yield passed;
      }
    }
    let passing = Promise.resolve();
    return {
      messages: readResponses(),
      send: (request) => (passing = passing.then(() => pass(Buffer.from(request)))),
      close: () => channel.close(),
    };
  }

  /** Returns the request for the server. @throws FuseError */
  async #check(request: Buffer, ask: Ask): Promise<Buffer> {
    const opcode = request.readUInt32LE(REQUEST.opcodeAt);
    const node = request.readBigUInt64LE(REQUEST.nodeAt);
    if (WITHOUT_FILE.includes(opcode)) return request;
    if (node === ROOT_NODE) {
      if (opcode === GETATTR || opcode === STATFS) return request;
      if (opcode !== OPCODE.lookup) throw new FuseError(constants.errno.EACCES);
      const { parent, name, node: top } = await resolveSubpath(ask, this.#subpath);
      this.#top = top;
      return deriveRequest(request, opcode, parent, packName(name));
    }
    // The daemon fills a subpath by these names, and would follow a link that has such a name.
    if (opcode !== WRITE && request.includes(FILL_PREFIX, REQUEST.bytes))
      throw new FuseError(constants.errno.EACCES);
    await this.#assertInside(node, ask);
    if (WITH_SECOND_NODE.includes(opcode))
      await this.#assertInside(request.readBigUInt64LE(REQUEST.bytes), ask);
    const { flagsAt } = FUSE_SESSION;
    request.writeUInt16LE(request.readUInt16LE(flagsAt) & ~FLAGS.knowsNode, flagsAt);
    return request;
  }

  /** A guest has nodes that this guard does not know after a move, or a restart of the daemon. */
  async #assertInside(node: bigint, ask: Ask): Promise<void> {
    if (node === this.#top || this.#opened.has(node) || this.#allowed.has(node)) return;
    if (!this.#refused.has(node) && (await this.#isInside(node, ask)))
      return this.#allowed.add(node);
    this.#refused.add(node);
    throw new FuseError(constants.errno.ESTALE);
  }

  async #isInside(node: bigint, ask: Ask): Promise<boolean> {
    try {
      // An earlier guard has checked each file that the mount's session has opened.
      await ask(FUSE_SESSION.checkOpenOpcode, node, Buffer.alloc(0));
      return true;
    } catch (error) {
      if (!(error instanceof FuseError)) throw error;
      if (error.errno === constants.errno.ESTALE) return false;
    }
    const top = (this.#top ??= (await resolveSubpath(ask, this.#subpath)).node);
    if (node === top) return true;
    const parent = await findParent(ask, node, top, this.#hints);
    if (parent === undefined) return false;
    this.#hints = [...new Set([parent, ...this.#hints])].slice(0, MAX_SEARCH_HINTS);
    return true;
  }

  #note(request: Buffer, response: Buffer): Buffer {
    if (response.readInt32LE(RESPONSE.errorAt) !== 0) return response;
    const opcode = request.readUInt32LE(REQUEST.opcodeAt);
    let node = request.readBigUInt64LE(REQUEST.nodeAt);
    if (GIVING_NODE.includes(opcode) && response.length >= RESPONSE.bytes + 8)
      this.#allowed.add((node = response.readBigUInt64LE(RESPONSE.bytes)));
    const handles = this.#opened.get(node) ?? 0;
    if (opcode === RELEASE && handles <= 1) this.#opened.delete(node);
    else if (opcode === RELEASE) this.#opened.set(node, handles - 1);
    else if ((opcode === OPEN || opcode === CREATE) && this.#opened.size < MAX_NODES)
      this.#opened.set(node, handles + 1);
    return response;
  }
}
