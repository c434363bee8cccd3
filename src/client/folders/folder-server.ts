/** Responds to a guest's FUSE requests from a folder of this machine, with this user's rights. */
import { statfsSync } from "node:fs";
import { FolderEntries } from "./folder-entries.ts";
import { type FileNode, FolderTree, toPath } from "./folder-tree.ts";
import {
  FuseRequest,
  OPCODE,
  errnoError,
  pack,
  toErrorResponse,
  toResponse,
} from "./fuse-messages.ts";
import type { HostFolder } from "./host-folder.ts";
import { OpenFiles, toOpenFlags } from "./open-files.ts";

/** Twice of what an agent has under way. */
const MAX_REMEMBERED = 128;
/** Notices wait for the next connection, such as that after a pause. */
const MAX_NOTICES = 20_000;

type Handlers = Readonly<
  Partial<Record<number, (node: FileNode, request: FuseRequest) => unknown>>
>;

export class FolderServer {
  readonly #tree: FolderTree;
  readonly #files: OpenFiles;
  readonly #isReadOnly: boolean;
  /** Each returns the parts of its response. */
  readonly #reads: Handlers;
  readonly #changes: Handlers;
  /** A change whose response was lost must not be made twice. */
  readonly #remembered = new Map<bigint, Buffer>();
  readonly #notices = new Set<string>();
  #onNotice: (() => void) | undefined;

  constructor({ source, is_file = false, read_only = false }: Omit<HostFolder, "path">) {
    const tree = (this.#tree = new FolderTree(source, is_file, (notice) => {
      if (this.#notices.size < MAX_NOTICES) this.#notices.add(notice.toString("latin1"));
      this.#onNotice?.();
    }));
    const files = (this.#files = new OpenFiles(tree));
    const entries = new FolderEntries(tree, files);
    const sync = (node: FileNode, request: FuseRequest) => files.sync(node, request.u64());
    this.#isReadOnly = read_only;
    this.#reads = {
      [OPCODE.lookup]: (node, request) => entries.lookUp(node, request.name()),
      [OPCODE.getattr]: (node) => files.getAttributes(node),
      [OPCODE.readlink]: entries.readLink,
      [OPCODE.readdirplus]: (node, request) => entries.list(node, request),
      [OPCODE.read]: (node, request) => files.read(node, request),
      [OPCODE.release]: (_node, request) => files.release([request.u64()]),
      [OPCODE.fsync]: sync,
      [OPCODE.fsyncdir]: sync,
      [OPCODE.open](node, request) {
        const flags = toOpenFlags(request.u32());
        if (read_only && flags !== 0) throw errnoError("EROFS");
        return files.open(node, flags);
      },
      [OPCODE.statfs](node) {
        const {
          blocks,
          bfree,
          bavail,
          files: inodes,
          ffree,
          bsize,
        } = tree.use(node, (fd) => statfsSync(toPath(fd), { bigint: true }));
        return pack(blocks, bfree, bavail, inodes, ffree, Number(bsize), 255, bsize, 0n, 0n, 0n);
      },
    };
    this.#changes = {
      [OPCODE.setattr]: (node, request) => files.setAttributes(node, request),
      [OPCODE.write]: (node, request) => files.write(node, request),
      [OPCODE.create]: (node, request) => entries.createFile(node, request),
      [OPCODE.mkdir]: (node, request) => entries.createFolder(node, request),
      [OPCODE.symlink]: (node, request) => entries.createLink(node, request),
      [OPCODE.link]: (node, request) => entries.createHardLink(node, request),
      [OPCODE.rename]: (node, request) => entries.rename(node, request),
      [OPCODE.unlink]: (node, request) => entries.remove(node, request.name(), false),
      [OPCODE.rmdir]: (node, request) => entries.remove(node, request.name(), true),
    };
  }

  /** The listener is called when `takeNotices` has something. */
  onNotice(listener: (() => void) | undefined): void {
    this.#onNotice = listener;
  }

  takeNotices(): Buffer {
    const all = Buffer.from([...this.#notices].join(""), "latin1");
    this.#notices.clear();
    return all;
  }

  /** Never throws for a message of `REQUEST_BYTES`. Some requests get no response. */
  async respond(message: Uint8Array): Promise<Buffer | undefined> {
    const request = new FuseRequest(message);
    const { opcode, unique, nodeId, isRepeated } = request;
    try {
      if (this.#takeNote(request)) return undefined;
      const change = this.#changes[opcode];
      const handle = change ?? this.#reads[opcode];
      // After ENOSYS the kernel does without: it keeps locks by itself, and caches listings.
      if (handle === undefined) throw errnoError(opcode === OPCODE.mknod ? "EPERM" : "ENOSYS");
      if (change !== undefined && this.#isReadOnly) throw errnoError("EROFS");
      const known = isRepeated && change !== undefined ? this.#remembered.get(unique) : undefined;
      if (known !== undefined) return known;
      const parts = (await handle(this.#tree.get(nodeId), request)) as
        Buffer | Buffer[] | undefined;
      const response = toResponse(unique, 0, ...[parts ?? []].flat());
      if (change !== undefined) this.#remembered.set(unique, response);
      const [oldest = 0n] = this.#remembered.keys();
      if (this.#remembered.size > MAX_REMEMBERED) this.#remembered.delete(oldest);
      return response;
    } catch (error) {
      return toErrorResponse(unique, error);
    }
  }

  close(): void {
    this.#files.release();
    this.#tree.close();
  }

  /** Returns false for a request that needs a response. */
  #takeNote(request: FuseRequest): boolean {
    if (request.opcode === OPCODE.forget) this.#tree.forget(request.nodeId, request.u64());
    else if (request.opcode === OPCODE.batchForget) {
      for (request.skip(8); request.rest().length > 0;)
        this.#tree.forget(request.u64(), request.u64());
    } else if (request.opcode === OPCODE.init) {
      // The guest has booted again.
      this.#files.release();
      this.#remembered.clear();
    } else return false;
    return true;
  }
}
