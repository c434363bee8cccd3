/**
 * Archives that builds copy files from, by their hash. Each is stored on the node that has received
 * it, and on those that have built with it. An unused upload is deleted after a day.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import { open, readdir, rename, rm, stat, utimes, type FileHandle } from "node:fs/promises";
import { join } from "node:path";
import { AppError, uploadHash, type Random } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";

export const UPLOAD_KEPT_MS = 24 * 60 * 60_000;

export interface UploadDeps extends NodeDeps<"clock" | "log"> {
  readonly dir: string;
  readonly random: Pick<Random, "uuid">;
  readonly space: Pick<Space, "reserve">;
}

/** Finds uploads on other nodes. */
export interface OtherUploads {
  /** Returns the id of a node that has the upload. */
  find(hash: string): Promise<string | undefined>;
  read(nodeId: string, hash: string): Promise<AsyncIterable<Uint8Array>>;
}

export interface ReceivedUpload {
  readonly sha256: string;
  readonly size_bytes: number;
}

/** Space is reserved in increments, because clients need not send a length. */
const RESERVE_BYTES = 64 * 1_048_576;
const PART = ".part";

export class Uploads {
  readonly #deps: UploadDeps;
  /** Uploads on their way from other nodes. */
  readonly #fetching = new Map<string, Promise<void>>();
  /** Set once requests to other nodes are possible. */
  others: OtherUploads | undefined;

  constructor(deps: UploadDeps) {
    this.#deps = deps;
  }

  #path(hash: string): string {
    return join(this.#deps.dir, uploadHash.parse(hash));
  }

  /** Returns the upload's size if it is on this node. It then stays for another day. */
  async own(hash: string): Promise<number | undefined> {
    const path = this.#path(hash);
    const found = await stat(path).catch(() => undefined);
    if (found === undefined) return undefined;
    const now = new Date(this.#deps.clock.now());
    await utimes(path, now, now).catch(() => undefined);
    return found.size;
  }

  /** Reports whether any node has the upload. */
  async has(hash: string): Promise<boolean> {
    if ((await this.own(hash)) !== undefined) return true;
    return (await this.others?.find(hash)) !== undefined;
  }

  /**
   * Stores an upload when all of it has arrived.
   * @param isNamed the name is the client's own, and not the hash of the bytes
   * @param storeAs name under which it is stored, instead of `hash`
   * @throws AppError invalid_request when the bytes have another hash; disk_space_low
   */
  async receive(
    hash: string,
    body: AsyncIterable<Uint8Array>,
    { isNamed = false, storeAs = hash } = {},
  ): Promise<ReceivedUpload> {
    const { random, space } = this.#deps;
    const path = this.#path(storeAs);
    const part = `${path}.${random.uuid()}${PART}`;
    const seen = createHash("sha256");
    let size = 0;
    let reservation = await space.reserve(RESERVE_BYTES, "import");
    let file: FileHandle | undefined;
    try {
      file = await open(part, "wx", 0o640);
      let held = RESERVE_BYTES;
      for await (const bytes of body) {
        seen.update(bytes);
        size += bytes.length;
        if (size > held) {
          reservation.release();
          reservation = await space.reserve(RESERVE_BYTES, "import");
          held = size + RESERVE_BYTES;
        }
        await file.writeFile(bytes);
        reservation.wrote(bytes.length);
      }
      await file.sync();
      const found = seen.digest("hex");
      if (!isNamed && found !== hash) {
        throw new AppError("invalid_request", `the upload has the SHA-256 ${found}, not ${hash}`);
      }
      await rename(part, path);
      return { sha256: hash, size_bytes: size };
    } finally {
      reservation.release();
      await file?.close();
      await rm(part, { force: true });
    }
  }

  /** Opens an upload from its beginning, after fetching it if necessary. */
  async read(hash: string): Promise<AsyncIterable<Uint8Array>> {
    await this.keep(hash);
    return createReadStream(this.#path(hash), { highWaterMark: 1_048_576 });
  }

  /** Resolves when the upload is on this node. @throws AppError upload_not_found */
  async keep(hash: string): Promise<void> {
    if ((await this.own(hash)) !== undefined) return;
    const fetching = this.#fetching.get(hash) ?? this.#fetch(hash);
    this.#fetching.set(hash, fetching);
    await fetching.finally(() => this.#fetching.delete(hash));
  }

  async #fetch(hash: string): Promise<void> {
    const nodeId = await this.others?.find(hash);
    if (this.others === undefined || nodeId === undefined) {
      const hint = "uploads are deleted after a day without use: upload it again";
      throw new AppError("upload_not_found", `no node has the upload ${hash}; ${hint}`);
    }
    // Its bytes were verified by the node that first received them.
    await this.receive(hash, await this.others.read(nodeId, hash), { isNamed: true });
  }

  /** Deletes what nobody has used for a day, and parts of uploads that were cut off. */
  async sweep(): Promise<void> {
    const { dir, clock, log } = this.#deps;
    for (const name of await readdir(dir).catch((): string[] => [])) {
      const path = join(dir, name);
      const found = await stat(path).catch(() => undefined);
      if (found === undefined || clock.now() - found.mtimeMs < UPLOAD_KEPT_MS) continue;
      await rm(path, { force: true });
      log.info("an unused upload was deleted", { name });
    }
  }
}
