/**
 * Archives that builds copy files from, by their hash. Each is stored on the node that has received
 * it, and on those that have built with it. An unused upload is deleted after a day. Only the node
 * that has received an upload keeps a record of its owner beside it, and counts it in the quota.
 */
import { createHash } from "node:crypto";
import { createReadStream } from "node:fs";
import {
  open,
  readdir,
  readFile,
  rename,
  rm,
  stat,
  utimes,
  writeFile,
  type FileHandle,
} from "node:fs/promises";
import { join } from "node:path";
import { z } from "zod";
import {
  AppError,
  type Random,
  type UploadList,
  qualifiedName,
  uploadHash,
  suspendedUntilMs,
} from "../../../domain/index.ts";
import { removeDurably, syncFolder } from "../../../system/durable.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { Space } from "../disk/space.ts";
import type { Quotas } from "../quotas/quotas.ts";
import { countUploadBytes, UploadClaim } from "./upload-claim.ts";

export const UPLOAD_KEPT_MS = 24 * 60 * 60_000;

export interface UploadDeps extends NodeDeps<"clock" | "log" | "projectSuspensions"> {
  readonly dir: string;
  readonly random: Pick<Random, "uuid">;
  readonly space: Pick<Space, "reserve">;
  /** Absent where there are no projects. */
  readonly quotas?: Pick<Quotas, "claim">;
  /** Absent where there are no other nodes. */
  readonly otherUploads?: OtherUploads;
}

/** Finds uploads on other nodes. */
export interface OtherUploads {
  /** Returns the id of a node that has the upload. */
  find(hash: string): Promise<string | undefined>;
  read(nodeId: string, hash: string): Promise<AsyncIterable<Uint8Array>>;
}

/** The uploads of all nodes. */
export interface ClusterUploads {
  /** @param project only its uploads */
  list(project?: string): Promise<UploadList>;
  /**
   * Deletes an upload on all nodes that respond.
   * @param label names the upload in errors
   * @throws AppError upload_not_found, upload_in_use
   */
  delete(id: string, label: string): Promise<Pick<UploadList, "unanswered">>;
}

/** What the API does with uploads. */
export interface UploadService extends Pick<Uploads, "own" | "has" | "receive" | "read"> {
  /** Absent on a node that has no connection to a cluster. */
  readonly cluster?: ClusterUploads | undefined;
}

export const uploadOriginSchema = z.object({ name: z.string(), project: z.string().optional() });

/** An upload on this node. */
export interface StoredUpload {
  /** The name of its file. */
  readonly id: string;
  readonly bytes: number;
  readonly usedMs: number;
  /** Who has uploaded it, and under which name. Absent for the copy of another node's upload. */
  readonly origin?: z.infer<typeof uploadOriginSchema> | undefined;
}

export interface ReceiveOptions {
  /** The name is the client's own, and not the hash of the bytes. */
  readonly isNamed?: boolean;
  /** Name under which the upload is stored, instead of `hash`. */
  readonly storeAs?: string;
  readonly project?: string | undefined;
  /** The size that the client has announced, so that a refusal comes before the bytes. */
  readonly announcedBytes?: number | undefined;
}

export interface ReceivedUpload {
  readonly sha256: string;
  readonly size_bytes: number;
}

/** Space is reserved in increments, because clients need not send a length. */
const RESERVE_BYTES = 64 * 1_048_576;
const PART = ".part";
const ORIGIN = ".json";

const writeOrigin = (path: string, origin: StoredUpload["origin"]): Promise<void> =>
  writeFile(path + ORIGIN, JSON.stringify(origin), { mode: 0o600, flush: true });

export class Uploads {
  readonly #deps: UploadDeps;
  /** Uploads on their way from other nodes. */
  readonly #fetching = new Map<string, Promise<void>>();
  readonly #stored = new Map<string, StoredUpload>();

  constructor(deps: UploadDeps) {
    this.#deps = deps;
  }

  #path(hash: string): string {
    return join(this.#deps.dir, uploadHash.parse(hash));
  }

  /** Finds the uploads of earlier runs, and removes those that were cut off. */
  async load(): Promise<void> {
    const { dir } = this.#deps;
    for (const id of await readdir(dir).catch((): string[] => [])) {
      const path = join(dir, id);
      if (id.endsWith(PART)) await rm(path, { force: true }).catch(() => undefined);
      if (!uploadHash.safeParse(id).success) continue;
      const found = await stat(path).catch(() => undefined);
      if (found === undefined) continue;
      const origin = await readFile(path + ORIGIN, "utf8")
        .then((text) => uploadOriginSchema.parse(JSON.parse(text)))
        .catch(() => undefined);
      this.#stored.set(id, { id, bytes: found.size, usedMs: found.mtimeMs, origin });
    }
  }

  listOwn = (): StoredUpload[] => [...this.#stored.values()];

  /** Builds that are reading the upload can finish. @returns false if this node does not have it */
  async removeOwn(id: string): Promise<boolean> {
    const path = this.#path(id);
    await rm(path, { force: true });
    const existed = this.#stored.delete(id);
    // The flush of the folder covers both files.
    await removeDurably(path + ORIGIN);
    return existed;
  }

  /** Returns the upload's size if it is on this node. It then stays for another day. */
  async own(hash: string): Promise<number | undefined> {
    const path = this.#path(hash);
    const found = await stat(path).catch(() => undefined);
    if (found === undefined) return undefined;
    const now = new Date(this.#deps.clock.now());
    await utimes(path, now, now).catch(() => undefined);
    const known = this.#stored.get(hash);
    if (known !== undefined) this.#stored.set(hash, { ...known, usedMs: now.getTime() });
    return found.size;
  }

  /** Reports whether any node has the upload. */
  async has(hash: string): Promise<boolean> {
    if ((await this.own(hash)) !== undefined) return true;
    return (await this.#deps.otherUploads?.find(hash)) !== undefined;
  }

  /**
   * Stores a client's upload when all of it has arrived.
   * @throws AppError invalid_request when the bytes have another hash; quota_exceeded,
   *   disk_space_low
   */
  async receive(
    hash: string,
    body: AsyncIterable<Uint8Array>,
    { isNamed = false, storeAs = hash, project, announcedBytes = 0 }: ReceiveOptions = {},
  ): Promise<ReceivedUpload> {
    const { quotas, random } = this.#deps;
    const claim = new UploadClaim(quotas, project, random.uuid(), this.#counted(storeAs));
    const origin = { name: hash, project };
    try {
      await claim.cover(announcedBytes);
      const size_bytes = await this.#store(storeAs, claim.follow(body), origin, (found) => {
        if (isNamed || found === hash) return;
        throw new AppError("invalid_request", `the upload has the SHA-256 ${found}, not ${hash}`);
      });
      return { sha256: hash, size_bytes };
    } finally {
      claim.release();
    }
  }

  /** The bytes with which the upload counts in a quota already. */
  #counted(id: string): number {
    const known = this.#stored.get(id);
    return known?.origin === undefined ? 0 : countUploadBytes(known.bytes);
  }

  /**
   * @param verify gets the hash of the bytes, and may refuse them
   * @returns the size
   */
  async #store(
    id: string,
    body: AsyncIterable<Uint8Array>,
    origin?: StoredUpload["origin"],
    verify?: (hash: string) => void,
  ): Promise<number> {
    const { random, space, clock } = this.#deps;
    const path = this.#path(id);
    const part = `${path}.${random.uuid()}${PART}`;
    const seen = createHash("sha256");
    let size = 0;
    let reservation = await space.reserve(RESERVE_BYTES, "upload");
    let file: FileHandle | undefined;
    try {
      file = await open(part, "wx", 0o600);
      let held = RESERVE_BYTES;
      for await (const bytes of body) {
        seen.update(bytes);
        size += bytes.length;
        if (size > held) {
          reservation.release();
          reservation = await space.reserve(RESERVE_BYTES, "upload");
          held = size + RESERVE_BYTES;
        }
        await file.writeFile(bytes);
        reservation.wrote(bytes.length);
      }
      await file.sync();
      verify?.(seen.digest("hex"));
      // The record comes first, so that no crash leaves an upload without its owner.
      if (origin !== undefined) await writeOrigin(path, origin);
      await rename(part, path);
      await syncFolder(this.#deps.dir);
      const known = origin ?? this.#stored.get(id)?.origin;
      this.#stored.set(id, { id, bytes: size, usedMs: clock.now(), origin: known });
      return size;
    } finally {
      reservation.release();
      await file?.close();
      await rm(part, { force: true });
    }
  }

  /** Opens an upload from its beginning, after fetching it if necessary. */
  async read(hash: string): Promise<AsyncIterable<Uint8Array>> {
    return createReadStream(await this.locate(hash), { highWaterMark: 1_048_576 });
  }

  /** Returns the path of an upload, after fetching it if necessary. */
  async locate(hash: string): Promise<string> {
    await this.keep(hash);
    return this.#path(hash);
  }

  /** Resolves when the upload is on this node. @throws AppError upload_not_found */
  async keep(hash: string): Promise<void> {
    if ((await this.own(hash)) !== undefined) return;
    const fetching = this.#fetching.get(hash) ?? this.#fetch(hash);
    this.#fetching.set(hash, fetching);
    await fetching.finally(() => this.#fetching.delete(hash));
  }

  /** Takes an upload over from a leaving node. It counts in its quota already, so none is claimed. */
  async adopt(id: string, origin: StoredUpload["origin"]): Promise<void> {
    await this.keep(id);
    const stored = this.#stored.get(id);
    if (origin === undefined || stored === undefined) return;
    await writeOrigin(this.#path(id), origin);
    this.#stored.set(id, { ...stored, origin });
  }

  async #fetch(hash: string): Promise<void> {
    const { otherUploads } = this.#deps;
    const nodeId = await otherUploads?.find(hash);
    if (otherUploads === undefined || nodeId === undefined) {
      const hint = "uploads are deleted after a day without use: upload it again";
      throw new AppError("upload_not_found", `no node has the upload ${hash}; ${hint}`);
    }
    // Its bytes were verified by the node that first received them.
    await this.#store(hash, await otherUploads.read(nodeId, hash));
  }

  /** Deletes what nobody has used for a day, and parts of uploads that were cut off. */
  async sweep(): Promise<void> {
    const { dir, clock, log } = this.#deps;
    for (const name of await readdir(dir).catch((): string[] => [])) {
      const path = join(dir, name);
      // A record goes with its upload.
      if (name.endsWith(ORIGIN) && this.#stored.has(name.slice(0, -ORIGIN.length))) continue;
      const found = await stat(path).catch(() => undefined);
      if (found === undefined || clock.now() - found.mtimeMs < UPLOAD_KEPT_MS) continue;
      const project = this.#deps.projectSuspensions?.find(this.#stored.get(name)?.origin);
      if (clock.now() - suspendedUntilMs(project) < UPLOAD_KEPT_MS) continue;
      await (this.#stored.has(name) ? this.removeOwn(name) : rm(path, { force: true }));
      log.info("an unused upload was deleted", { name });
    }
  }
}

/** Returns the name under which a project's upload is stored. */
export const projectUploadName = (project: string | undefined, name: string): string =>
  project === undefined
    ? name
    : createHash("sha256").update(qualifiedName(project, name)).digest("hex");
