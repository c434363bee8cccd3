/**
 * What the chunk store keeps about artifacts. Unlike chunks, manifests are flushed: snapshots and
 * paused sandboxes depend on them.
 */
import { readFile, readdir, rm } from "node:fs/promises";
import { dirname, join } from "node:path";
import { isDeepStrictEqual } from "node:util";
import {
  CHUNK_FOLDERS,
  KeyedLock,
  decodeChunkManifest,
  digestToHex,
  imageFolder,
  manifestPath,
  noneIfMissing,
  startListSchema,
  type ChunkImageStore,
  type PreparedImage,
  type StartList,
  type StartListKey,
} from "../../domain/index.ts";
import { DIGEST, digestHex } from "../digest.ts";
import { makeFolders, replaceFile, syncFolder, type ReplaceOptions } from "../../system/durable.ts";
import { writeManifestFile } from "./manifest-file.ts";

const ARTIFACT_ID = "artifact-id";
const MODE = 0o600;

const startListName = (project: string): string =>
  project === "" ? "start.json" : `start.${encodeURIComponent(project)}.json`;

export class ChunkImages implements ChunkImageStore {
  readonly #dir: string;
  readonly #lock = new KeyedLock();

  constructor(dir: string) {
    this.#dir = dir;
  }

  async list(): Promise<{ digest: string; isPrepared: boolean }[]> {
    const names = await readdir(join(this.#dir, CHUNK_FOLDERS.images)).catch(noneIfMissing);
    const found = [];
    for (const digest of names.map((hex) => `sha256:${hex}`)) {
      if (!DIGEST.test(digest)) continue;
      const files = await readdir(imageFolder(this.#dir, digest)).catch((): string[] => []);
      found.push({ digest, isPrepared: files.includes(ARTIFACT_ID) });
    }
    return found;
  }

  async read(digest: string): Promise<PreparedImage | undefined> {
    const bytes = await readFile(manifestPath(this.#dir, digest)).catch(() => undefined);
    if (bytes === undefined || (await digestHex(bytes)) !== digestToHex(digest)) return undefined;
    // Without the id, holders are searched by the digest.
    const artifactId = await readFile(this.#path(digest, ARTIFACT_ID), "utf8").catch(() => "");
    return { artifactId, digest, manifest: decodeChunkManifest(bytes) };
  }

  write({ artifactId, digest, manifest }: PreparedImage): Promise<void> {
    return this.#lock.run(digest, async () => {
      await writeManifestFile(manifestPath(this.#dir, digest), manifest);
      await this.#replace(this.#path(digest, ARTIFACT_ID), artifactId, "file-and-folder");
      const images = join(this.#dir, CHUNK_FOLDERS.images);
      await Promise.all([images, this.#dir, dirname(this.#dir)].map(syncFolder));
    });
  }

  async readStartList({ digest, project }: StartListKey): Promise<StartList | undefined> {
    try {
      const text = await readFile(this.#path(digest, startListName(project)), "utf8");
      return startListSchema.parse(JSON.parse(text));
    } catch {
      // The next start records another list.
      return undefined;
    }
  }

  updateStartList(key: StartListKey, change: (list?: StartList) => StartList): Promise<boolean> {
    return this.#lock.run(key.digest, async () => {
      const before = await this.readStartList(key);
      const list = change(before);
      if (isDeepStrictEqual(list, before)) return false;
      const path = this.#path(key.digest, startListName(key.project));
      await this.#replace(path, JSON.stringify(list), "none");
      return true;
    });
  }

  removeManifest = (digest: string): Promise<void> =>
    this.#remove(digest, manifestPath(this.#dir, digest));

  remove = (digest: string): Promise<void> => this.#remove(digest, imageFolder(this.#dir, digest));

  #remove(digest: string, path: string): Promise<void> {
    return this.#lock.run(digest, async () => {
      // First, so that a crash leaves no artifact that counts as prepared without its manifest.
      await rm(this.#path(digest, ARTIFACT_ID), { force: true });
      await rm(path, { recursive: true, force: true });
    });
  }

  #path = (digest: string, name: string): string => join(imageFolder(this.#dir, digest), name);

  async #replace(path: string, bytes: Uint8Array | string, flush: ReplaceOptions["flush"]) {
    await makeFolders(dirname(path), 0o700);
    await replaceFile(path, bytes, { mode: MODE, flush });
  }
}
