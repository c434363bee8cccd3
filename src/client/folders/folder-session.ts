/** What a client knows about a served folder during one boot of its guest. */
import { statfsSync } from "node:fs";
import { FUSE_SESSION } from "../../domain/index.ts";
import { ChangeJournal, type NoteState } from "./change-journal.ts";
import { EntryChanges } from "./entry-changes.ts";
import { FileAttributes } from "./file-attributes.ts";
import { FileOwners } from "./file-owners.ts";
import { findParts } from "./find-parts.ts";
import { FolderEntries } from "./folder-entries.ts";
import { FolderScans } from "./folder-scans.ts";
import type { FolderState } from "./folder-state.ts";
import { FolderSummaries } from "./folder-summaries.ts";
import { type FileNode, FolderTree, toPath } from "./folder-tree.ts";
import {
  FuseRequest,
  OPCODE,
  errnoError,
  hasCode,
  pack,
  toErrorResponse,
  toResponse,
} from "./fuse-messages.ts";
import { HostChanges } from "./host-changes.ts";
import type { HostFolder } from "./host-folder.ts";
import { MountPoints } from "./mount-points.ts";
import { OpenFiles, toOpenFlags } from "./open-files.ts";
import { ProtectedParts } from "./protected-parts.ts";

export interface ServedFolder extends Omit<HostFolder, "path"> {
  readonly path?: string;
  /** The guest's paths of the mounts inside the folder. */
  readonly inner?: readonly string[];
  /** See `listReadOnlySources`. */
  readonly readOnlySources?: readonly string[];
  /** The guest's kernel checks owners and modes, as it does for a container. */
  readonly checksPermissions?: boolean;
  readonly state?: FolderState;
}

/** Returns the parts of the response. */
type Handler = (node: FileNode, request: FuseRequest, note: NoteState) => unknown;
type Handlers = Readonly<Partial<Record<number, Handler>>>;

export class FolderSession {
  readonly tree: FolderTree;
  readonly files: OpenFiles;
  readonly hostChanges: HostChanges;
  readonly #journal: ChangeJournal;
  readonly #isReadOnly: boolean;
  readonly #reads: Handlers;
  readonly #changes: Handlers;

  constructor(folder: ServedFolder, notify: (notice: Buffer) => void) {
    const {
      source,
      path = "/",
      inner = [],
      readOnlySources = [],
      checksPermissions,
      state,
    } = folder;
    const isReadOnly = (this.#isReadOnly = folder.read_only === true);
    const tree = (this.tree = new FolderTree(source, folder.is_file === true, checksPermissions));
    const mounts = new MountPoints(tree, state?.mountPoints);
    const { covered, uncovered } = findParts(tree, { source, path }, inner, readOnlySources);
    const parts = new ProtectedParts(tree, mounts, [...covered, ...uncovered]);
    const owners = new FileOwners(checksPermissions ? state?.owners : undefined);
    const files = (this.files = new OpenFiles({ tree, parts, owners, notify, isReadOnly }));
    const attributes = new FileAttributes(tree, files, owners);
    const entries = new FolderEntries(tree, mounts, attributes, new FolderScans(notify));
    const names = new EntryChanges({ tree, mounts, parts, owners, files, entries, attributes });
    const summaries = new FolderSummaries(tree, mounts, attributes);
    const summarize = (node: FileNode): void => {
      const summary = parts.isHidden(node) ? undefined : summaries.describe(node);
      if (summary !== undefined) notify(summary);
    };
    this.hostChanges = new HostChanges(tree, mounts, parts, notify);
    mounts.expect(covered.map((part) => part.names));
    this.#journal = new ChangeJournal(isReadOnly ? undefined : state?.journal);
    this.#reads = {
      [OPCODE.lookup](node, request) {
        const name = request.name();
        parts.assertVisible(node, name);
        return entries.lookUp(node, name);
      },
      [OPCODE.getattr](node) {
        parts.assertVisible(node);
        return attributes.get(node);
      },
      [OPCODE.access](node, request) {
        parts.assertVisible(node);
        attributes.checkAccess(node, request.u32());
      },
      [OPCODE.readlink](node) {
        parts.assertReadable(node);
        return entries.readLink(node);
      },
      [OPCODE.readdirplus](node, request) {
        parts.assertReadable(node);
        return entries.list(node, request);
      },
      [OPCODE.open]: (node, request) => files.open(node, toOpenFlags(request.u32())),
      [OPCODE.read]: (node, request) => files.read(node, request),
      [OPCODE.release]: (_node, request) => files.release([request.u64()]),
      [OPCODE.statfs](node) {
        const {
          blocks,
          bfree,
          bavail,
          files: inodes,
          ffree,
          bsize,
        } = files.use(node, (fd) => statfsSync(toPath(fd), { bigint: true }));
        return pack(blocks, bfree, bavail, inodes, ffree, Number(bsize), 255, bsize, 0n, 0n, 0n);
      },
    };
    this.#changes = {
      [OPCODE.setattr](node, request) {
        parts.assertWritable(node);
        return attributes.set(node, request);
      },
      [OPCODE.write]: (...call) => files.write(...call),
      [OPCODE.fallocate]: (node, request) => files.allocate(node, request),
      [OPCODE.create]: (node, request, note) =>
        tree.hold(node, () => {
          const response = names.createFile(node, request, note);
          summarize(node);
          return response;
        }),
      [OPCODE.tmpfile]: (node, request) => names.createUnnamed(node, request),
      [OPCODE.mkdir]: (...call) => {
        const entry = names.createFolder(...call);
        summarize(tree.get(entry.readBigUInt64LE()));
        return entry;
      },
      [OPCODE.symlink]: (...call) => names.createLink(...call),
      [OPCODE.link]: (...call) => names.createHardLink(...call),
      [OPCODE.rename]: (...call) => names.rename(...call, false),
      [OPCODE.rename2]: (...call) => names.rename(...call, true),
      [OPCODE.unlink]: (node, request, note) => names.remove(node, request.name(), note, false),
      [OPCODE.rmdir]: (node, request, note) => names.remove(node, request.name(), note, true),
      [OPCODE.mknod](...call) {
        if (!checksPermissions) throw errnoError("EPERM");
        return names.createSpecial(...call);
      },
    };
  }

  async respond(message: Uint8Array, request: FuseRequest): Promise<Buffer> {
    const { opcode, unique, nodeId, isRepeated, flags } = request;
    this.tree.showsHostInodes ||= (flags & FUSE_SESSION.flags.takesHostInodes) !== 0;
    if (opcode === OPCODE.fsync || opcode === OPCODE.fsyncdir) {
      await this.files.sync(this.locate(nodeId), request.u64());
      return toResponse(unique, 0);
    }
    const [read, change] = [this.#reads[opcode], this.#changes[opcode]];
    if (read !== undefined) return this.#run(read, message, () => undefined);
    // After ENOSYS the kernel does without. For example, it caches listings.
    if (change === undefined) throw errnoError("ENOSYS");
    if (this.#isReadOnly) throw errnoError("EROFS");
    return this.#journal.applyOnce(message, isRepeated, (note) => this.#run(change, message, note));
  }

  /** Returns the node of an open file, whose handle this process may have to open by a name. */
  locate(id: bigint): FileNode {
    const node = this.tree.get(id);
    if (node.isRecovered) this.hostChanges.relocate(node);
    return node;
  }

  close(): void {
    this.hostChanges.close();
    this.files.release();
    this.tree.close();
    this.#journal.close();
  }

  #run(handle: Handler, message: Uint8Array, note: NoteState): Buffer {
    const request = new FuseRequest(message);
    try {
      const node = this.tree.get(request.nodeId);
      let parts: unknown;
      try {
        parts = handle(node, request, note);
      } catch (error) {
        if (!hasCode(error, "ESTALE")) throw error;
        if (!this.hostChanges.relocate(node)) throw node.isPinned ? errnoError("ENOENT") : error;
        parts = handle(node, new FuseRequest(message), note);
      }
      return toResponse(request.unique, 0, ...[(parts ?? []) as Buffer | Buffer[]].flat());
    } catch (error) {
      return toErrorResponse(request.unique, error);
    }
  }
}
