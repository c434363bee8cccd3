/**
 * The keys that encrypt secrets. Each is a file in every member's data folder, and never part of a
 * record, so that catalogs and backups do not open by themselves.
 */
import { createCipheriv, createDecipheriv, createHash } from "node:crypto";
import { z } from "zod";
import {
  defineIndex,
  AppError,
  type Encrypted,
  KeyedLock,
  type SecretKeyStatus,
  encryptedSchema,
} from "../../../domain/index.ts";
import type { NodeDeps } from "../deps/node-deps.ts";
import { defineProtocol } from "../rpc/protocol.ts";
import { type RpcClient, createRpcClient, serveRpc } from "../rpc/rpc.ts";
import { WorkQueue } from "../../../system/work/work-queue.ts";

const CIPHER = "aes-256-gcm";
const [NONCE_BYTES, TAG_BYTES] = [12, 16];
const hex = encryptedSchema.shape.key_id;

export const secretKeyProtocol = defineProtocol({
  id: "secret-keys",
  subject: "a request for the key of secrets",
  methods: {
    get: { request: z.object({ key_id: hex }), response: z.looseObject({ key: hex.optional() }) },
    put: { request: z.object({ key: hex }), response: z.looseObject({}) },
  },
});

export interface KeyFiles {
  list(): Promise<readonly string[]>;
  read(keyId: string): Promise<string | undefined>;
  write(keyId: string, key: string): Promise<void>;
}

export interface SecretKeyDeps extends NodeDeps<
  "random" | "catalog" | "records" | "queues" | "members" | "transport"
> {
  readonly keyFiles: KeyFiles;
}

const byKeyId = ({ encrypted }: { encrypted: Encrypted }): string[] => [encrypted.key_id];
const SECRETS_BY_KEY = defineIndex("secret", byKeyId);
const AUTHORITIES_BY_KEY = defineIndex("authority", byKeyId);

const toKeyId = (key: string): string => createHash("sha256").update(key).digest("hex");

export class SecretKeys {
  readonly #deps: SecretKeyDeps;
  readonly #rpc: RpcClient<typeof secretKeyProtocol.methods>;
  readonly #keys = new Map<string, string>();
  readonly #lock = new KeyedLock();

  constructor(deps: SecretKeyDeps) {
    this.#deps = deps;
    this.#rpc = createRpcClient(deps, secretKeyProtocol);
    serveRpc(deps.transport, secretKeyProtocol, {
      get: async ({ key_id }) => ({ key: await this.#readOwn(key_id) }),
      put: ({ key }) => this.#store(key).then(() => ({})),
    });
  }

  /** Fetches the keys of all records, so that each member can be the last one. */
  startCopying(): WorkQueue {
    const { catalog, queues } = this.#deps;
    const queue: WorkQueue = queues.start({
      name: "secret-keys",
      resyncMs: 60_000,
      watch: () => [
        catalog.subscribe(({ kind }) => (kind === "secret" || kind === "authority") && queue.add()),
      ],
      list: () => (this.#listUsed().every((id) => this.#keys.has(id)) ? [] : [""]),
      run: async () => {
        await Promise.allSettled(this.#listUsed().map((id) => this.#require(id)));
      },
    });
    return queue;
  }

  /** @param purpose must be equal for `decrypt`, so that a ciphertext cannot be used elsewhere */
  async encrypt(text: string, purpose: readonly unknown[]): Promise<Encrypted> {
    const key = await this.#lock.run("choice", () => this.#choose());
    const nonce = this.#deps.random.bytes(NONCE_BYTES);
    const cipher = createCipheriv(CIPHER, Buffer.from(key, "hex"), nonce).setAAD(
      Buffer.from(JSON.stringify(purpose)),
    );
    const data = Buffer.concat([nonce, cipher.update(text), cipher.final(), cipher.getAuthTag()]);
    return { key_id: toKeyId(key), data: data.toString("base64") };
  }

  /** @throws AppError secret_key_missing, invalid_request */
  async decrypt({ key_id, data }: Encrypted, purpose: readonly unknown[]): Promise<string> {
    const [key, bytes] = [
      Buffer.from(await this.#require(key_id), "hex"),
      Buffer.from(data, "base64"),
    ];
    try {
      const cipher = createDecipheriv(CIPHER, key, bytes.subarray(0, NONCE_BYTES), {
        authTagLength: TAG_BYTES,
      });
      cipher.setAAD(Buffer.from(JSON.stringify(purpose))).setAuthTag(bytes.subarray(-TAG_BYTES));
      return Buffer.concat([
        cipher.update(bytes.subarray(NONCE_BYTES, -TAG_BYTES)),
        cipher.final(),
      ]).toString();
    } catch {
      throw new AppError(
        "invalid_request",
        "an encrypted value was changed, or belongs to another project",
      );
    }
  }

  /** Whether every member responds that it lacks the key. */
  isLost = async (keyId: string): Promise<boolean> => (await this.#find(keyId)).isLost;

  /** Reads the key file of each secret anew, and repairs one that only memory or others have. */
  async check(): Promise<SecretKeyStatus[]> {
    const used = this.#deps.records.index(SECRETS_BY_KEY);
    const checkKey = async (keyId: string): Promise<SecretKeyStatus["state"]> => {
      const stored = await this.#deps.keyFiles.read(keyId);
      if (toKeyId(stored?.trim() ?? "") === keyId) return "present";
      const { key, isLost } = await this.#find(keyId);
      if (key === undefined) return isLost ? "lost" : "unknown";
      await this.#store(key);
      return "rewritten";
    };
    return Promise.all(
      used.listKeys().map(async (keyId) => ({
        keyId,
        count: used.count(keyId),
        state: await checkKey(keyId),
      })),
    );
  }

  /** Lists the ids of the keys in use that this node has. */
  async listOwnUsed(): Promise<string[]> {
    const used = this.#listUsed();
    const keys = await Promise.all(used.map((keyId) => this.#readOwn(keyId)));
    return used.filter((_, index) => keys[index] !== undefined);
  }

  /** Resolves when the member has stored the key. */
  async give(nodeId: string, keyId: string): Promise<void> {
    await this.#rpc.call(nodeId, "put", { key: await this.#require(keyId) });
  }

  #listUsed(): string[] {
    const { records } = this.#deps;
    return [
      ...new Set([
        ...records.index(AUTHORITIES_BY_KEY).listKeys(),
        ...records.index(SECRETS_BY_KEY).listKeys(),
      ]),
    ];
  }

  /** Prefers a key in use, so that the operator has one file to keep. */
  async #choose(): Promise<string> {
    const { random, members } = this.#deps;
    for (const id of [...this.#listUsed(), ...(await this.#deps.keyFiles.list())]) {
      const { key } = await this.#find(id);
      if (key !== undefined) return key;
    }
    const key = Buffer.from(random.bytes(32)).toString("hex");
    await this.#store(key);
    await Promise.allSettled(
      members.others().map((nodeId) => this.#rpc.call(nodeId, "put", { key })),
    );
    return key;
  }

  async #require(keyId: string): Promise<string> {
    const { key } = await this.#find(keyId);
    if (key !== undefined) return key;
    const hint =
      "copy that file into the data folder of any node, or set the values again with `secret update`";
    throw new AppError("secret_key_missing", `no node that responds has secret-keys/${keyId}`, {
      meta: { hint },
    });
  }

  async #find(key_id: string): Promise<{ key?: string; isLost: boolean }> {
    const own = await this.#readOwn(key_id);
    if (own !== undefined) return { key: own, isLost: false };
    const responses = await Promise.all(
      this.#deps.members
        .others()
        .map((nodeId) => this.#rpc.call(nodeId, "get", { key_id }).catch(() => undefined)),
    );
    const key = responses.find((response) => toKeyId(response?.key ?? "") === key_id)?.key;
    if (key !== undefined) await this.#store(key);
    return { key, isLost: key === undefined && !responses.includes(undefined) };
  }

  async #readOwn(keyId: string): Promise<string | undefined> {
    const key = this.#keys.get(keyId) ?? (await this.#deps.keyFiles.read(keyId))?.trim();
    if (key === undefined || toKeyId(key) !== keyId) return undefined;
    this.#keys.set(keyId, key);
    return key;
  }

  async #store(key: string): Promise<void> {
    await this.#lock.run("files", () => this.#deps.keyFiles.write(toKeyId(key), `${key}\n`));
    this.#keys.set(toKeyId(key), key);
  }
}
