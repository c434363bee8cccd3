/**
 * The connection from a served mount to its volume's node. Each message begins with its length, as
 * in FUSE. The mount sends a request, and gets a reply. If the reply asks for files, the mount sends
 * a tar archive in parts, then an empty part, and gets another reply. FUSE messages follow.
 */
import type { Duplex } from "node:stream";
import { z } from "zod";
import { AppError } from "../../../domain/index.ts";
import { decodeJson, encodeJson } from "../../../gossip/index.ts";
import { createMessageSplitter } from "../../../system/frame-splitter.ts";

/** A member's listener hands a CONNECT request for this target over. */
export const VOLUME_TARGET = "volume:1";

const LENGTH_BYTES = 4;
const MAX_PART_BYTES = 131_072;

export const openRequestSchema = z.object({
  key: z.string(),
  read_only: z.boolean(),
  /** Starts no temporary guest. */
  is_optional: z.boolean().optional(),
  /** Offers files for an empty volume. The paths in `skip` are other mounts inside the folder. */
  fill: z.object({ skip: z.array(z.string()), subpath: z.string().optional() }).optional(),
});
export type OpenRequest = z.infer<typeof openRequestSchema>;

export const openReplySchema = z.object({
  wants_files: z.boolean().optional(),
  error: z.object({ code: z.string(), detail: z.string() }).optional(),
});

export class VolumeChannel {
  /** Whole messages, until the connection ends for any reason. */
  readonly messages: AsyncGenerator<Uint8Array, void>;
  readonly #connection: Duplex;

  constructor(connection: Duplex) {
    this.#connection = connection.on("error", () => undefined);
    this.messages = this.#read();
  }

  /** Resolves when the connection accepts more. The channel keeps the bytes. */
  async send(bytes: Uint8Array): Promise<void> {
    const connection = this.#connection;
    if (!connection.writable || connection.write(bytes)) return;
    await new Promise<void>((resolve) => {
      const finish = () => {
        connection.off("drain", finish).off("close", finish);
        resolve();
      };
      connection.setMaxListeners(0).on("drain", finish).on("close", finish);
    });
  }

  sendJson = (value: OpenRequest | z.infer<typeof openReplySchema>) =>
    this.#sendPart(encodeJson(value));

  /** @throws AppError peer_unreachable, wire_invalid */
  async readJson<T>(schema: z.ZodType<T>): Promise<T> {
    return decodeJson(schema, await this.#readPart(), "a message about a shared volume");
  }

  async sendArchive(archive: AsyncIterable<Uint8Array>): Promise<void> {
    for await (const bytes of archive) {
      for (let at = 0; at < bytes.length; at += MAX_PART_BYTES)
        await this.#sendPart(bytes.subarray(at, at + MAX_PART_BYTES));
    }
    await this.#sendPart(new Uint8Array());
  }

  /** @throws AppError peer_unreachable if the archive is cut off */
  async *readArchive(): AsyncGenerator<Uint8Array, void> {
    for (let part; (part = await this.#readPart()).length > 0;) yield part;
  }

  /** The other side gets all that was sent, and then closes the connection. */
  async end(): Promise<void> {
    this.#connection.end();
    while ((await this.messages.next()).done !== true);
    this.close();
  }

  close(): void {
    this.#connection.destroy();
  }

  #sendPart(part: Uint8Array): Promise<void> {
    const message = Buffer.concat([Buffer.alloc(LENGTH_BYTES), part]);
    message.writeUInt32LE(message.length);
    return this.send(message);
  }

  async #readPart(): Promise<Uint8Array> {
    const next = await this.messages.next();
    if (next.done !== true) return next.value.subarray(LENGTH_BYTES);
    throw new AppError("peer_unreachable", "the connection for a shared volume has ended");
  }

  async *#read(): AsyncGenerator<Uint8Array, void> {
    const reader = createMessageSplitter({ min: LENGTH_BYTES, max: LENGTH_BYTES + MAX_PART_BYTES });
    try {
      for await (const bytes of this.#connection) yield* reader.read(bytes as Uint8Array);
    } catch {
      this.close();
    }
  }
}
