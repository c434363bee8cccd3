/** Reads and writes the encrypted objects of one key, and knows whether the bucket works. */
import PQueue from "p-queue";
import type { z } from "zod";
import { AppError, errorText, isAppError } from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import type { BucketKey } from "./bucket-key.ts";
import { KEY_IDS } from "./layout.ts";
import type { ObjectRange, ObjectStore } from "./object-store.ts";

interface Connection {
  readonly store: ObjectStore;
  readonly key: BucketKey;
}

export interface EncryptedBucketDeps extends NodeDeps<"random" | "log"> {
  /** Called again after each failure, so that corrected credentials need no restart. */
  readonly open: () => Promise<Connection>;
}

export const damagedObject = (name: string): AppError =>
  new AppError("artifact_corrupt", `the object ${name} in the bucket is damaged`);

const PARALLEL_REQUESTS = 8;

/** Sends a request for each item, a few at a time. */
export const forAll = <T, R>(items: readonly T[], request: (item: T) => Promise<R>): Promise<R[]> =>
  new PQueue({ concurrency: PARALLEL_REQUESTS }).addAll(items.map((item) => () => request(item)));

/** Takes a damaged object for a missing one. */
export function ignoreDamage(error: unknown): undefined {
  if (!isAppError(error, "artifact_corrupt")) throw error;
}

export class EncryptedBucket {
  /**
   * Why the last attempt to connect failed. Another failed request only makes the next request
   * connect again, because one refused object or broken upload says little about the bucket.
   */
  problem: string | undefined;
  /** Undefined until the bucket has accepted the key. */
  key: BucketKey | undefined;
  readonly #deps: EncryptedBucketDeps;
  #connection: Promise<Connection> | undefined;

  constructor(deps: EncryptedBucketDeps) {
    this.#deps = deps;
  }

  get isUp(): boolean {
    return this.key !== undefined && this.problem === undefined;
  }

  /** @throws AppError bucket_unavailable, like all methods */
  async connect(): Promise<BucketKey> {
    return this.#use(async ({ key }) => key);
  }

  randomName = (): string => Buffer.from(this.#deps.random.bytes(16)).toString("hex");

  list(prefix: string): Promise<string[]> {
    return this.#use(async ({ store, key }) => {
      const names = await store.list(`${key.id}/${prefix}`);
      return names.map((name) => name.slice(key.id.length + 1));
    });
  }

  remove(name: string): Promise<void> {
    return this.#use(({ store, key }) => store.remove(`${key.id}/${name}`));
  }

  /** For packs, whose chunks the caller encrypts one by one. */
  putRaw(name: string, bytes: Uint8Array): Promise<void> {
    return this.#use(({ store, key }) => store.put(`${key.id}/${name}`, bytes));
  }

  getRaw(name: string, range?: ObjectRange): Promise<Uint8Array | undefined> {
    return this.#use(({ store, key }) => store.get(`${key.id}/${name}`, range));
  }

  async exists(name: string): Promise<boolean> {
    return (await this.getRaw(name, { start: 0, length: 1 })) !== undefined;
  }

  async put(name: string, bytes: Uint8Array): Promise<void> {
    await this.putRaw(name, (await this.connect()).cipherFor(name).encrypt(bytes));
  }

  /** @throws AppError artifact_corrupt */
  async get(name: string): Promise<Buffer | undefined> {
    const bytes = await this.getRaw(name);
    if (bytes === undefined) return undefined;
    const plain = (await this.connect()).cipherFor(name).decrypt(bytes);
    if (plain === undefined) throw damagedObject(name);
    return plain;
  }

  putJson(name: string, value: unknown): Promise<void> {
    return this.put(name, Buffer.from(JSON.stringify(value)));
  }

  /** @throws AppError artifact_corrupt, upgrade_incomplete */
  async getJson<T>(name: string, schema: z.ZodType<T>): Promise<T | undefined> {
    const bytes = await this.get(name);
    if (bytes === undefined) return undefined;
    const parsed = schema.safeParse(JSON.parse(bytes.toString()));
    if (parsed.success) return parsed.data;
    throw new AppError("upgrade_incomplete", `a newer release wrote ${name} in the bucket`);
  }

  async #use<T>(request: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = (this.#connection ??= this.#open());
    let opened: Connection | undefined;
    try {
      opened = await connection;
      return await request(opened);
    } catch (error) {
      const reason = errorText(error);
      if (this.#connection === connection) {
        const message = opened ? "a request to the bucket has failed" : "the bucket cannot be used";
        if (this.problem !== reason) this.#deps.log.warn(message, { reason });
        this.#connection = undefined;
        if (opened === undefined) this.problem = reason;
      }
      throw new AppError("bucket_unavailable", `the bucket cannot be used: ${reason}`);
    }
  }

  async #open(): Promise<Connection> {
    const { store, key } = await this.#deps.open();
    if (this.key !== undefined && this.key.id !== key.id) {
      throw new Error("bucket_key_file has changed: restore it, or restart the daemon");
    }
    const known = (await store.list(KEY_IDS)).map((name) => name.slice(KEY_IDS.length));
    if (known.length === 0) await store.put(KEY_IDS + key.id, Buffer.from(`${key.id}\n`));
    else if (!known.includes(key.id)) {
      throw new Error(
        `its data has the key ${known.join(", ")}, but bucket_key_file has ${key.id}: use that ` +
          "key (`templatecenter restore FILE --bucket-key` prints it), or another bucket_prefix",
      );
    }
    if (this.problem !== undefined) this.#deps.log.info("the bucket responds again");
    this.key = key;
    this.problem = undefined;
    return { store, key };
  }
}
