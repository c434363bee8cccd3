/** Responds to a guest's FUSE requests from a folder of this machine, with this user's rights. */
import { FolderSession, type ServedFolder } from "./folder-session.ts";
import {
  FuseRequest,
  OPCODE,
  dropCachesNotice,
  errnoError,
  toErrorResponse,
  toResponse,
} from "./fuse-messages.ts";
import { NULL_SOURCE } from "./host-folder.ts";
import { respondAsNull } from "./null-file.ts";

/** Notices wait for the next connection, such as that after a pause. */
const MAX_NOTICES = 20_000;
/** Twice the time for which a guest caches attributes. */
const RECENT_MS = 60_000;

export class FolderServer {
  #folder: ServedFolder;
  /** Undefined for /dev/null, and if the source was missing at the guest's boot. */
  #session: FolderSession | undefined;
  readonly #notices = new Set<string>();
  #onNotice: (() => void) | undefined;

  constructor(folder: ServedFolder) {
    this.#folder = folder;
    this.#open();
  }

  /** The listener is called when `takeNotices` has something. */
  onNotice(listener: (() => void) | undefined): void {
    this.#onNotice = listener;
  }

  takeNotices(): Buffer {
    this.#session?.hostChanges.checkEvents();
    const all = Buffer.from([...this.#notices].join(""), "latin1");
    this.#notices.clear();
    return all;
  }

  /** Takes what the sandbox's configuration adds. Call it before the first request. */
  configure(
    settings: Omit<ServedFolder, "source" | "path" | "is_file">,
    nowMs: number,
    isCopy = false,
  ): void {
    this.#folder = { ...this.#folder, ...settings };
    this.#open();
    if (settings.state?.isResumed !== true && !isCopy) return;
    this.dropCaches();
    this.#session?.hostChanges.recover(nowMs - RECENT_MS);
  }

  /** Makes up for notices that the guest may have missed. */
  dropCaches(): void {
    this.#notify(dropCachesNotice());
  }

  /** Never throws for a message of `REQUEST_BYTES`. Some requests get no response. */
  async respond(message: Uint8Array): Promise<Buffer | undefined> {
    const request = new FuseRequest(message);
    try {
      if (this.#takeNote(request)) return undefined;
      if (this.#session !== undefined) return await this.#session.respond(message, request);
      if (this.#folder.source !== NULL_SOURCE) throw errnoError("ENOENT");
      return toResponse(request.unique, 0, ...respondAsNull(request));
    } catch (error) {
      return toErrorResponse(request.unique, error);
    }
  }

  /** Returns a new descriptor, with O_PATH, of a file that the guest has open. */
  openPlace = (nodeId: bigint, handle: bigint): number => {
    if (this.#session === undefined) throw errnoError("ENOLCK");
    return this.#session.files.openPlace(this.#session.locate(nodeId), handle);
  };

  close(): void {
    this.#session?.close();
    this.#session = undefined;
  }

  #open(): void {
    this.close();
    this.#notices.clear();
    if (this.#folder.source !== NULL_SOURCE)
      this.#session = new FolderSession(this.#folder, this.#notify);
  }

  readonly #notify = (notice: Buffer): void => {
    const kept = this.#notices.size < MAX_NOTICES ? notice : dropCachesNotice();
    this.#notices.add(kept.toString("latin1"));
    this.#onNotice?.();
  };

  /** Returns false for a request that needs a response. */
  #takeNote(request: FuseRequest): boolean {
    const forget = (id: bigint, count: bigint) => this.#session?.tree.forget(id, count);
    if (request.opcode === OPCODE.forget) forget(request.nodeId, request.u64());
    else if (request.opcode === OPCODE.batchForget) {
      for (request.skip(8); request.rest().length > 0;) forget(request.u64(), request.u64());
    } else if (request.opcode === OPCODE.init) {
      // The guest has booted again. As with docker, it gets the folder that has the path now.
      this.#folder.state?.clear();
      this.#open();
    } else return false;
    return true;
  }
}
